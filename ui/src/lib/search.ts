// Translates plain text into LogQL, TraceQL and PromQL.

import PLACE_LABELS from './place.json' with { type: 'json' };
import { escapeRegex, matcher, quote, traceAttribute } from './quote';
import { termsOf, valueOf, type Term } from './searchTerms';
import { mask } from './syntax';

/** A trace search is sent in a URL, and each word costs a pass over the data. */
const WORDS_MAX = 50;
const LENGTH_MAX = 1000;

/** LogQL rejects a selector that matches the empty string. Every stream gets this label by default. */
export const ANY_SERVICE = 'service_name=~".+"';

/** Why the text cannot be searched for. */
export function searchError(text: string): Error | undefined {
  const isLong = text.length > LENGTH_MAX || termsOf(text).length > WORDS_MAX;
  return isLong
    ? new Error(`Search for at most ${WORDS_MAX} words and ${LENGTH_MAX} characters.`)
    : undefined;
}

/** A selector at the start, unless it is pasted JSON, a Python dict or a GUID. */
const SELECTOR = /^[\s(]*\{(?!\s*("_*"|'[^']*')\s*:|[\da-f-]{36}\})/i;
const QUERY_SIGNS = {
  logql: /(\(|_over_time|rate)\s*\{\s*(\}|\w+\s*[=!])|\bvector\s*\(\s*[-\d.]/,
  traceql: /^[\s(]*(count|avg|min|max|sum|by|select)\s*\(.*\)\s*([|<>=!]|$)/s,
};

/** Text that looks like a query counts as one, so that a mistake in it gives an error. */
export function isPlainText(text: string, language: keyof typeof QUERY_SIGNS): boolean {
  const masked = mask(text);
  return text.trim() !== '' && !SELECTOR.test(masked) && !QUERY_SIGNS[language].test(masked);
}

/** Backticks spare the reader doubled backslashes. */
function regexLiteral(pattern: string): string {
  return pattern.includes('\\') && !/[`\p{C}]/u.test(pattern) ? `\`${pattern}\`` : quote(pattern);
}

/** JSON must escape quotes and backslashes. Python also escapes all but ASCII, and Go `<`, `>` and `&`. */
function inJson(pattern: string): string {
  const escape = (text: string): string =>
    text.replace(/[^]/g, (unit) => `\\\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  return pattern.replace(/("|\\\\)|[<>&\P{ASCII}]/gu, (char, quoted?: string) => {
    if (quoted) return `\\\\${char}`;
    const cases = new Set([char.toLowerCase(), char.toUpperCase()].map(escape));
    return `(${[char, ...cases].join('|')})`;
  });
}

/** A line filter that ignores case. A JSON line is shown decoded, so the escaped text matches too. */
export function containsStage(text: string, operator: '|~' | '!~' = '|~'): string {
  const pattern = `(?i)${escapeRegex(text)}`;
  const escaped = inJson(pattern);
  // PHP also escapes slashes.
  const forms = new Set([pattern, escaped, escaped.replaceAll('/', '\\\\/')]);
  return `${operator} ${[...forms].map(regexLiteral).join(' or ')}`;
}

export function linesWithWords(text: string): string {
  const terms = termsOf(text);
  // `linesWithValue` takes the whole text, so beside an operator a word has to find values itself.
  const hasOperator = terms.some((term) => term.field ?? term.isExcluded);
  const stages = terms.map((term) =>
    hasOperator && !term.isPhrase
      ? `| ${matcher('__term__', term.text, term.isExcluded ? '!=' : '=')}`
      : containsStage(term.text, term.isExcluded ? '!~' : '|~'),
  );
  return [`{${ANY_SERVICE}}`, ...stages].join(' ');
}

/** Whether `linesWithWords` has the lines of `linesWithValue`. */
export function wordsFindValue(text: string): boolean {
  const [first, ...others] = termsOf(text);
  return first?.field !== undefined && !first.isExcluded && others.length === 0;
}

/** Lines with this value in any label or metadata, which is where OTLP's attributes are. */
export function linesWithValue(text: string): string {
  return `{${ANY_SERVICE}} | ${matcher('__any__', valueOf(text))}`;
}

/** Lines with one of these ids in their text, labels or metadata. No index helps with it. */
export function linesMentioning(ids: string[]): string {
  const all = 'label_format _all="{{ __line__ }}{{ range . }} {{ . }}{{ end }}"';
  const pattern = regexLiteral(`(?is).*(${ids.map(escapeRegex).join('|')}).*`);
  return `{${ANY_SERVICE}} | ${all} | _all=~${pattern} | drop _all`;
}

/** The fields of a span that a key stands for, besides the attribute of that name. */
const SPAN_FIELDS = new Map([
  ['service', 'resource.service.name'],
  ['name', 'name'],
  ['trace_id', 'trace:id'],
  ['span_id', 'span:id'],
  ...Object.keys(PLACE_LABELS).map((part) => [part, `resource.k8s.${part}.name`] as const),
]);
const SPAN_KEYWORD =
  /^(status=(error|ok|unset)|kind=(server|client|producer|consumer|internal|unspecified))$/;
/** It fits in 64 bits. */
const TYPED_VALUE = /^(true|false|-?(0|[1-9]\d{0,17})(\.\d+)?)$/;

/** The conditions of which one holds if a span has the field. */
function spanField(key: string, value: string): string[] {
  const [name, lower] = [key.toLowerCase(), value.toLowerCase()];
  // A pasted `user=Ann Lee` is two terms, so the first word of a value counts.
  const test = `=~ ${regexLiteral(String.raw`(?is)${escapeRegex(value)}(:?\s.*)?`)}`;
  const tests = TYPED_VALUE.test(lower) ? [test, `= ${lower}`] : [test];
  const alias = SPAN_FIELDS.get(name);
  // Log lines show `order.id` as `order_id`.
  const attributes = Array.from(new Set([key, name, key.replaceAll('_', '.')]), (one) =>
    traceAttribute('', one),
  );
  if (!alias) attributes.push(traceAttribute('event', key));
  const conditions = attributes.flatMap((attribute) => tests.map((one) => `${attribute} ${one}`));
  if (alias?.endsWith(':id')) {
    if (/^([\da-f]{16}){1,2}$/.test(lower)) conditions.push(`${alias} = ${quote(lower)}`);
  } else if (alias) conditions.push(`${alias} ${test}`);
  const keyword = `${name === 'level' ? 'status' : name}=${lower}`;
  if (SPAN_KEYWORD.test(keyword)) conditions.push(keyword.replace('=', ' = '));
  return conditions;
}

/** Only whole words count, so that the order 17 does not find 170. */
function spanCondition({ text, field, isExcluded, isPhrase }: Term): string {
  const [before = '', after = ''] = [/^\w/, /\w$/].map((edge) => (edge.test(text) ? '\\b' : ''));
  const hasText = (start: string): string =>
    `.* =~ ${regexLiteral(`(?is).*${start}${escapeRegex(text)}${after}.*`)}`;
  const any = [...(field ? spanField(field.key, field.value) : []), hasText(before)].join(' || ');
  if (!isExcluded) return field ? `(${any})` : any;
  // Whoever pastes `ls -la` wants that span.
  return isPhrase ? `!(${any})` : `(!(${any}) || ${hasText('\\B-')})`;
}

export function spansWithWords(text: string): string {
  return `{ ${termsOf(text).map(spanCondition).join(' && ')} }`;
}

export function podsWithWords(text: string): string {
  const matchers = termsOf(text).map(({ text: word, field, isExcluded }) => {
    const operator = isExcluded ? '!~' : '=~';
    const label = field?.key.toLowerCase() ?? '';
    return field && Object.hasOwn(PLACE_LABELS, label)
      ? `${label}${operator}${regexLiteral(`(?i)${escapeRegex(field.value)}`)}`
      : `pod${operator}${regexLiteral(`(?i).*${escapeRegex(word)}.*`)}`;
  });
  return `kube_pod_info{${matchers.join(', ')}}`;
}
