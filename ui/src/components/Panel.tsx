import { useId, type ReactNode } from 'react';
import { cx } from '../lib/dom';

interface Props {
  title?: ReactNode;
  /** Muted text after the title, such as a count. */
  note?: ReactNode;
  actions?: ReactNode;
  /** No padding, for a table or a list. */
  flush?: boolean;
  /** Takes the remaining height of a `Page` with `fill`. */
  fill?: boolean;
  className?: string;
  children: ReactNode;
}

/** A card. With a title, it is a region of that name. */
export function Panel({ title, note, actions, flush, fill, className, children }: Props) {
  const id = useId();
  return (
    <section className={cx('panel', fill && 'fill', className)} aria-labelledby={title ? id : undefined}>
      {Boolean(title ?? actions) && (
        <header>
          {title && (
            <h2 id={id} className="truncate">
              {title}
            </h2>
          )}
          <span className="muted small grow truncate">{note}</span>
          {actions}
        </header>
      )}
      <div className={cx('panel-body', flush && 'flush')}>{children}</div>
    </section>
  );
}
