import { useEffect, useId, useRef, type ReactNode } from 'react';
import { useAction } from '../api/useFetch';
import { cx } from '../lib/dom';
import { ErrorNotice } from './Async';
import { Button } from './Button';

interface Props {
  title: string;
  onClose: () => void;
  /** Makes it a form. The dialog shows the error if `run` throws; otherwise `run` should close it. */
  submit?: { label: string; run: () => Promise<unknown>; danger?: boolean; disabled?: boolean };
  wide?: boolean;
  children: ReactNode;
}

/** A modal dialog, which is open while it is rendered. */
export function Dialog({ title, onClose, submit, wide, children }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  const action = useAction(async () => submit?.run());
  useEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    dialog.current?.querySelector<HTMLElement>('input, select, textarea')?.focus();
    return () => (opener as HTMLElement | null)?.focus();
  }, []);
  return (
    <dialog ref={dialog} className={cx('dialog', wide && 'wide')} aria-labelledby={id} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          action.run();
        }}
      >
        <header>
          <h2 id={id} className="grow truncate">
            {title}
          </h2>
          <Button quiet icon="close" label="Close" onClick={onClose} />
        </header>
        <div className="dialog-body stack">
          {children}
          <ErrorNotice error={action.error} />
        </div>
        {submit && (
          <footer>
            <Button onClick={onClose}>Cancel</Button>
            <Button type="submit" primary danger={submit.danger} disabled={action.busy || submit.disabled}>
              {submit.label}
            </Button>
          </footer>
        )}
      </form>
    </dialog>
  );
}
