// What all editors share: keys, completion, colors and error marks.

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  insertBracket,
} from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { bracketMatching, HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import type { Diagnostic } from '@codemirror/lint';
import type { Extension, Text } from '@codemirror/state';
import { EditorView, keymap, tooltips } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import { ApiError } from '../api/client';

const colors = HighlightStyle.define([
  {
    tag: [tags.keyword, tags.modifier, tags.operatorKeyword, tags.logicOperator],
    color: 'var(--syntax-keyword)',
  },
  {
    tag: [tags.function(tags.variableName), tags.standard(tags.name), tags.typeName],
    color: 'var(--syntax-function)',
  },
  { tag: [tags.labelName, tags.propertyName, tags.attributeName], color: 'var(--syntax-label)' },
  { tag: [tags.string, tags.regexp], color: 'var(--syntax-string)' },
  { tag: [tags.number, tags.bool, tags.null, tags.atom], color: 'var(--syntax-number)' },
  { tag: [tags.comment, tags.operator], color: 'var(--text-muted)' },
]);

const theme = EditorView.theme({
  '&': { flex: 1, minWidth: 0, maxHeight: 'inherit' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: '12.5px/20px var(--mono)' },
  '.cm-content': { padding: '5px 0', caretColor: 'var(--text)' },
  '.cm-line': { padding: '0 10px' },
  '.cm-placeholder': { color: 'var(--text-faint)' },
  '.cm-gutters': { border: 'none', background: 'none', color: 'var(--text-faint)' },
  '&.cm-focused .cm-matchingBracket': { background: 'var(--selected)' },
  '.cm-lintRange-error': { background: 'none', textDecoration: 'underline wavy var(--danger)' },
  '.cm-tooltip': {
    border: '1px solid var(--border)',
    borderRadius: 'var(--radius)',
    background: 'var(--raised)',
    boxShadow: 'var(--shadow)',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul': {
    padding: '4px',
    maxHeight: '260px',
    font: '12px/22px var(--mono)',
  },
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li': {
    padding: '0 8px',
    borderRadius: '4px',
    lineHeight: '22px',
  },
  '.cm-tooltip-autocomplete ul li[aria-selected]': { background: 'var(--selected)', color: 'var(--text)' },
  '.cm-completionMatchedText': { color: 'var(--accent)', textDecoration: 'none' },
  '.cm-completionDetail': { marginLeft: '16px', color: 'var(--text-muted)', fontStyle: 'normal' },
  '.cm-tooltip.cm-completionInfo': { padding: '8px 10px', fontFamily: 'var(--sans)' },
});

/** To type over colored text, Chromium would add a `style` attribute, which the CSP reports. So the editor replaces it. */
const typeOver = EditorView.domEventHandlers({
  beforeinput({ inputType, data: text }, view) {
    const selected = getSelection()?.type === 'Range' && getSelection()?.getRangeAt(0);
    if (inputType !== 'insertText' || !text || !selected || view.state.readOnly) return false;
    // The editor may not have seen a selection that was only just made.
    if (view.state.selection.main.empty) {
      const anchor = view.posAtDOM(selected.startContainer, selected.startOffset);
      view.dispatch({
        selection: { anchor, head: view.posAtDOM(selected.endContainer, selected.endOffset) },
      });
    }
    view.dispatch(
      insertBracket(view.state, text) ??
        view.state.update(view.state.replaceSelection(text), { userEvent: 'input.type' }),
    );
    return true;
  },
});

export const common: Extension = [
  typeOver,
  theme,
  syntaxHighlighting(colors),
  EditorView.lineWrapping,
  bracketMatching(),
  history(),
  closeBrackets(),
  // Nothing is selected at first, so Enter runs what was typed.
  autocompletion({ icons: false, selectOnOpen: false }),
  tooltips({ position: 'fixed' }),
  keymap.of([
    { key: 'Tab', run: acceptCompletion },
    ...closeBracketsKeymap,
    ...defaultKeymap,
    ...historyKeymap,
  ]),
];

/** Marks the word at the error's position. PromQL counts columns in bytes. */
export function diagnose(doc: Text, error: Error | undefined, inBytes: boolean): Diagnostic[] {
  const position = error instanceof ApiError ? error.position : undefined;
  if (!error || !position || position.line < 1 || position.line > doc.lines) return [];
  const line = doc.line(position.line);
  const before = Math.max(0, position.column - 1);
  const prefix = inBytes
    ? new TextDecoder().decode(new TextEncoder().encode(line.text).slice(0, before))
    : Array.from(line.text).slice(0, before).join('');
  const start = Math.max(0, Math.min(prefix.length, line.length - 1));
  const length = /^(\w+|.?)/u.exec(line.text.slice(start))?.[0].length ?? 0;
  return [
    { from: line.from + start, to: line.from + start + length, severity: 'error', message: error.message },
  ];
}
