// LogQL, with completion of labels, values, stages, fields and functions.

import type { Completion } from '@codemirror/autocomplete';
import { LRLanguage } from '@codemirror/language';
import { parser } from '@grafana/lezer-logql';
import { styleTags, tags } from '@lezer/highlight';
import { detectedFields, detectedValues } from '../api/logs';
import { logql } from '../api/query';
import { completion, inBraces, selectorOptions, strings, words, type Cursor } from './complete';
import type { LanguageSupport } from './languages';

const highlighting = styleTags({
  String: tags.string,
  'Number Duration Bytes': tags.number,
  'Identifier LabelName': tags.labelName,
  LineComment: tags.comment,
  'RangeOp! VectorOp! ConvOp! LabelReplace Vector Ip': tags.function(tags.variableName),
  'Json Logfmt Unpack Pattern Regexp Unwrap LabelFormat LineFormat Decolorize Drop Keep': tags.keyword,
  'By Without And Or Unless Offset Bool On Ignoring GroupLeft GroupRight': tags.keyword,
  'Pipe PipeExact PipeMatch PipePattern Npa Eq Neq Re Nre': tags.operator,
});
const language = LRLanguage.define({ parser: parser.configure({ props: [highlighting] }) });

const STAGES = [
  ...words('json logfmt pattern regexp unpack', 'parser'),
  ...words('line_format label_format decolorize drop keep unwrap', 'stage'),
];
const OVER_TIME = 'count bytes sum avg min max first last stddev stdvar quantile absent'.replace(
  /\w+/g,
  '$&_over_time',
);
const FUNCTIONS = [
  ...words(`rate rate_counter bytes_rate ${OVER_TIME} label_replace vector`, 'function'),
  ...words('sum avg min max count stddev stdvar topk bottomk sort sort_desc', 'aggregation'),
];

async function options(cursor: Cursor): Promise<Completion[]> {
  const { before, masked, inString, context } = cursor;
  if (inBraces(cursor)) {
    return selectorOptions(cursor, (others, name) =>
      name === undefined ? logql.labelNames(context, others) : logql.labelValues(context, name, others),
    );
  }
  // The log query up to the stage that is being typed.
  const [open, pipe] = [masked.lastIndexOf('{'), masked.lastIndexOf('|')];
  const lines = before.slice(open, pipe);
  const stage = open >= 0 && pipe > open ? masked.slice(pipe + 1) : undefined;
  const filtered = stage && /^[^[\]]*?(\w+)\s*(=~?|![=~])\s*$/.exec(stage)?.[1];
  if (filtered) return strings(cursor, await detectedValues(context, lines, filtered));
  if (inString) return [];
  if (stage !== undefined && /^\s*((unwrap|drop|keep)\s+)?$/.test(stage)) {
    const fields = await detectedFields(context, lines).catch(() => []);
    return [...(stage.trim() ? [] : STAGES), ...fields.map(({ label }) => ({ label, detail: 'field' }))];
  }
  if (/\[\s*$/.test(masked)) return words('1m 5m 15m 1h 1d');
  if (/\b(by|without)\s*\([\w\s,]*$/.test(masked)) {
    return [...(await logql.labelNames(context)), 'detected_level'].map((label) => ({ label }));
  }
  if (/(^|[(,+*/-])\s*$/.test(masked)) return FUNCTIONS;
  return /(\)|\b(sum|avg|min|max|count))\s+$/.test(masked) ? words('by without and or unless') : [];
}

const support: LanguageSupport = (range) => [language, completion(range, /\w*$/, options)];

export default support;
