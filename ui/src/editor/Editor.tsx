// Editors. CodeMirror is loaded when the first one is shown.

import { lazy, Suspense, useState, type ReactNode } from 'react';
import { ErrorNotice } from '../components/Async';
import { Button } from '../components/Button';
import { cx } from '../lib/dom';
import { refresh } from '../lib/range';
import type { Language } from './languages';

const CodeMirror = lazy(() => import('./CodeMirror'));

export interface EditorProps {
  language: Language;
  /** The accessible name. */
  label: string;
  value: string;
  /** Without it, the text is read-only. */
  onChange?: (value: string) => void;
  /** Called on Ctrl-Enter, and on Enter unless `multiline`. */
  onRun?: (value: string) => void;
  /** Underlined, if it has a position. */
  error?: Error;
  placeholder?: string;
  /** Adds line numbers, and Enter starts a new line. */
  multiline?: boolean;
  /** In pixels. */
  maxHeight?: number;
}

export function Editor(props: EditorProps) {
  const { multiline, error, maxHeight = 320 } = props;
  return (
    <div className={cx('editor', multiline && 'multiline', error && 'invalid')} style={{ maxHeight }}>
      <Suspense fallback={<pre>{props.value}</pre>}>
        <CodeMirror {...props} />
      </Suspense>
    </div>
  );
}

interface QueryBarProps extends Pick<EditorProps, 'language' | 'error' | 'placeholder' | 'multiline'> {
  label?: string;
  /** The query in the URL. */
  value: string;
  /** Gets a changed query. Running the same one again refreshes the page's data. */
  onRun: (query: string) => void;
  /** Before the editor. */
  children?: ReactNode;
}

/** An editor with a Run button and the query's error. It keeps what is typed until that is run. */
export function QueryBar({ value, onRun, error, label = 'Query', children, ...editor }: QueryBarProps) {
  const [draft, setDraft] = useState({ base: value, text: value });
  if (draft.base !== value) setDraft({ base: value, text: value });
  const run = (text: string): void => (text === value ? refresh() : onRun(text));
  return (
    <div className="query-bar">
      <div className="query-row">
        {children}
        <Editor
          {...editor}
          label={label}
          value={draft.text}
          error={draft.text === value ? error : undefined}
          onChange={(text) => setDraft({ base: value, text })}
          onRun={run}
        />
        <Button
          primary
          icon="play"
          title={editor.multiline ? 'Ctrl+Enter' : 'Enter'}
          onClick={() => run(draft.text)}
        >
          Run
        </Button>
      </div>
      <ErrorNotice error={error} />
    </div>
  );
}
