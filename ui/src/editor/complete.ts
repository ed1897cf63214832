// What the completion of LogQL, TraceQL and profile queries shares.

import type { Completion, CompletionContext, CompletionResult } from '@codemirror/autocomplete';
import { EditorState, type Extension } from '@codemirror/state';
import type { FetchContext } from '../api/useFetch';
import { labelName, quote } from '../lib/quote';
import { mask, split, unquote } from '../lib/syntax';
import type { TimeRange } from '../lib/time';

export interface Cursor {
  /** The text before the word or string that is being typed. */
  before: string;
  /** The same, after `mask`. */
  masked: string;
  inString: boolean;
  context: FetchContext;
}

export function words(list: string, detail?: string): Completion[] {
  return list.split(' ').map((label) => ({ label, detail }));
}

/** String values. They get quotes, unless the user has typed those. */
export function strings({ inString }: Cursor, values: string[]): Completion[] {
  return values.map((label) => ({ label, apply: inString ? quote(label).slice(1, -1) : quote(label) }));
}

/** `word` matches the characters of a name at the end of a text. A request that fails offers nothing. */
export function completion(
  range: () => TimeRange,
  word: RegExp,
  options: (cursor: Cursor) => Completion[] | Promise<Completion[]>,
): Extension {
  const autocomplete = async (request: CompletionContext): Promise<CompletionResult | null> => {
    const text = request.state.sliceDoc(0, request.pos);
    // Only a string that is still open takes in the added blank.
    const masked = mask(`${text} `);
    const inString = masked.endsWith('"');
    const start = inString
      ? masked.lastIndexOf('"', masked.length - 2)
      : text.length - (word.exec(masked.slice(0, -1).slice(-200))?.[0].length ?? 0);
    const controller = new AbortController();
    request.addEventListener('abort', () => controller.abort());
    const context = { signal: controller.signal, range: range() };
    try {
      return {
        from: start + Number(inString),
        options: await options({
          before: text.slice(0, start),
          masked: masked.slice(0, start),
          inString,
          context,
        }),
        validFor: (typed) => (inString ? !typed.includes('"') : word.exec(typed)?.[0] === typed),
      };
    } catch {
      return null;
    }
  };
  return EditorState.languageData.of(() => [{ autocomplete }]);
}

export function inBraces({ masked }: Cursor): boolean {
  return masked.lastIndexOf('{') > masked.lastIndexOf('}');
}

/** Inside a selector: label names, or the values of one. `list` gets the other matchers as a selector. */
export async function selectorOptions(
  cursor: Cursor,
  list: (others: string | undefined, name?: string) => Promise<string[]>,
): Promise<Completion[]> {
  const { before, masked } = cursor;
  const open = masked.lastIndexOf('{') + 1;
  const start = Math.max(open, masked.lastIndexOf(',') + 1);
  const matchers = split(before.slice(open, start), ',');
  const others = matchers.length > 0 ? `{${matchers.join(', ')}}` : undefined;
  const current = before.slice(start).trim();
  const name = /^([\w.]+|".*")\s*(=~?|![=~])$/.exec(current)?.[1];
  if (name) return strings(cursor, await list(others, unquote(name)));
  if (current || cursor.inString) return [];
  return (await list(others))
    .filter((label) => !label.startsWith('__'))
    .map((label) => ({ label, apply: labelName(label) }));
}
