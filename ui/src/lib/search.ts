// Translates plain text into LogQL, TraceQL and PromQL.

import { escapeRegex, quote } from './quote';
import { mask } from './syntax';

/** A trace search is sent in a URL, and each word costs a pass over the data. */
const WORDS_MAX = 50;
const LENGTH_MAX = 1000;

/** LogQL rejects a selector that matches the empty string. Every stream gets this label by default. */
export const ANY_SERVICE = 'service_name=~".+"';

/** Why the text cannot be searched for. */
export function searchError(text: string): Error | undefined {
  const isLong = text.length > LENGTH_MAX || wordsOf(text).length > WORDS_MAX;
  return isLong
    ? new Error(`Search for at most ${WORDS_MAX} words and ${LENGTH_MAX} characters.`)
    : undefined;
}

/** Text copied from a mail or a chat may carry these marks. */
const INVISIBLE = /[\u200b\u200e\u200f\u202a-\u202e\u2060\u2066-\u2069]/g;

export const visibleText = (text: string): string => text.replace(INVISIBLE, '').trim();

/**
 * Words between double quotes count as one. A phone types curly ones.
 * A colon between words is dropped, since a message and its error are shown with one but stored apart.
 */
export function wordsOf(text: string): string[] {
  const found = visibleText(text).matchAll(/["“„]([^"“”]+)["”“](?!\S)|(\S+):(?=\s)|\S+/g);
  return Array.from(found, ([word, phrase, beforeColon]) => phrase ?? beforeColon ?? word);
}

/** The whole text as the value of a label. */
export const valueOf = (text: string): string => visibleText(text).replace(/^["“„]([^"“”]+)["”“]$/, '$1');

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
export function containsStage(text: string): string {
  const pattern = `(?i)${escapeRegex(text)}`;
  return `|~ ${[...new Set([pattern, inJson(pattern)])].map(regexLiteral).join(' or ')}`;
}

export function linesWithWords(text: string): string {
  return [`{${ANY_SERVICE}}`, ...wordsOf(text).map(containsStage)].join(' ');
}

/** Lines with this value in any label or metadata, which is where OTLP's attributes are. No index helps with it. */
export function linesWithValue(text: string): string {
  const values = String.raw`label_format _values="{{ range . }}\n{{ . }}{{ end }}\n"`;
  const pattern = regexLiteral(String.raw`(?is).*\n${escapeRegex(valueOf(text))}\n.*`);
  return `{${ANY_SERVICE}} | ${values} | _values=~${pattern} | drop _values`;
}

/** Lines with one of these ids in their text, labels or metadata. No index helps with it either. */
export function linesMentioning(ids: string[]): string {
  const all = 'label_format _all="{{ __line__ }}{{ range . }} {{ . }}{{ end }}"';
  const pattern = regexLiteral(`(?is).*(${ids.map(escapeRegex).join('|')}).*`);
  return `{${ANY_SERVICE}} | ${all} | _all=~${pattern} | drop _all`;
}

/** Only whole words count, so that the order 17 does not find 170. */
export function spansWithWords(text: string): string {
  const conditions = wordsOf(text).map((word) => {
    const [before, after] = [/^\w/, /\w$/].map((edge) => (edge.test(word) ? '\\b' : ''));
    return `.* =~ ${regexLiteral(`(?is).*${before}${escapeRegex(word)}${after}.*`)}`;
  });
  return `{ ${conditions.join(' && ')} }`;
}

export function podsWithWords(text: string): string {
  const matchers = wordsOf(text).map((word) => `pod=~${regexLiteral(`(?i).*${escapeRegex(word)}.*`)}`);
  return `kube_pod_info{${matchers.join(', ')}}`;
}
