// Profile queries, with completion of types, labels and values.

import type { Completion } from '@codemirror/autocomplete';
import { StreamLanguage } from '@codemirror/language';
import { profileLabels, profileTypes, typeOf } from '../api/profiles';
import { withMatcher } from '../lib/syntax';
import { completion, inBraces, selectorOptions, type Cursor } from './complete';
import type { LanguageSupport } from './languages';

const language = StreamLanguage.define({
  token(stream) {
    if (stream.match(/^("(\\.|[^"\\])*"?|`[^`]*`?)/)) return 'string';
    if (stream.match(/^[\w.]+(?=\s*[=!])/)) return 'labelName';
    if (!stream.match(/^[\w.:]+/)) stream.next();
    return null;
  },
});

async function options(cursor: Cursor): Promise<Completion[]> {
  const { before, context } = cursor;
  if (before.trim() === '') return (await profileTypes(context)).map((label) => ({ label }));
  if (!inBraces(cursor)) return [];
  return selectorOptions(cursor, (others, name) =>
    profileLabels(context, [withMatcher(others ?? '', '__profile_type__', typeOf(before))], name),
  );
}

const support: LanguageSupport = (range) => [language, completion(range, /[\w.:]*$/, options)];

export default support;
