// TraceQL, with completion of attributes, values and functions.

import type { Completion } from '@codemirror/autocomplete';
import { LRLanguage } from '@codemirror/language';
import { parser } from '@grafana/lezer-traceql';
import { styleTags, tags } from '@lezer/highlight';
import { attributeNames, attributeValues } from '../api/traces';
import { traceAttribute } from '../lib/quote';
import { completion, inBraces, strings, words, type Cursor } from './complete';
import type { LanguageSupport } from './languages';

const highlighting = styleTags({
  String: tags.string,
  'Integer Float Duration Static': tags.number,
  'AttributeField! IntrinsicField!': tags.labelName,
  'LineComment BlockComment': tags.comment,
  'AggregateExpression MetricsOperationBasicType MetricsOverTimeType MetricsAggregatorFunctionType':
    tags.function(tags.variableName),
  'And Or Pipe FieldOp ComparisonOp': tags.operator,
});
const language = LRLanguage.define({ parser: parser.configure({ props: [highlighting] }) });

const OVER_TIME = 'count min max sum avg quantile histogram'.replace(/\w+/g, '$&_over_time');
const STAGES = [
  ...words('count avg min max sum by coalesce select', 'stage'),
  ...words(`rate ${OVER_TIME} compare topk bottomk`, 'metrics'),
];
const KEYWORDS = new Map([
  ['status', 'error ok unset'],
  ['kind', 'server client producer consumer internal unspecified'],
  ['duration', '10ms 100ms 500ms 1s 5s'],
  ['traceDuration', '10ms 100ms 500ms 1s 5s'],
]);

async function options(cursor: Cursor): Promise<Completion[]> {
  const { before, masked, inString, context } = cursor;
  const compared = /([\w.:]+(?:"_*")?)\s*(?:=~?|![=~]|[<>]=?)\s*$/.exec(masked);
  if (compared?.[1] && inBraces(cursor)) {
    const field = before.slice(compared.index, compared.index + compared[1].length);
    const keywords = KEYWORDS.get(field.replace(/^(span|trace):/, ''));
    if (keywords) return inString ? [] : words(keywords);
    const values = await attributeValues(
      context,
      field,
      before.slice(masked.lastIndexOf('{'), compared.index),
    );
    return values.flatMap(({ type, value }) =>
      type === 'string' ? strings(cursor, [value]) : inString ? [] : [{ label: value }],
    );
  }
  if (inString) return [];
  if (!inBraces(cursor) && /(^|[^|])\|\s*$/.test(masked)) return STAGES;
  if (!(inBraces(cursor) ? /([{(!]|&&|\|\|)\s*$/ : /\w\s*\(([^()]*,)?\s*$/).test(masked)) return [];
  return (await attributeNames(context)).flatMap(({ name: scope, tags: names = [] }) =>
    names.map((name) => ({ label: scope === 'intrinsic' ? name : traceAttribute(scope, name) })),
  );
}

const support: LanguageSupport = (range) => [language, completion(range, /[\w.:]*$/, options)];

export default support;
