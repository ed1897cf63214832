import { useEffect, useRef, useState, type ComponentProps, type ReactNode } from 'react';
import { cx } from '../lib/dom';
import { Button } from './Button';

interface Props {
  /** The button that opens it. */
  button: ComponentProps<typeof Button>;
  /** The edge of the button that it lines up with. */
  align?: 'left' | 'right';
  children: (close: () => void) => ReactNode;
}

/** A menu or small form below a button. Escape and a click elsewhere close it. */
export function Popover({ button, align = 'left', children }: Props) {
  const [open, setOpen] = useState(false);
  const anchor = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const element = anchor.current;
    if (!open || !element) return;
    const listening = new AbortController();
    const outside = ({ target }: Event): void => setOpen(element.contains(target as Node));
    document.addEventListener('pointerdown', outside, listening);
    document.addEventListener('focusin', outside, listening);
    document.addEventListener('keydown', ({ key }) => key === 'Escape' && setOpen(false), listening);
    return () => {
      listening.abort();
      if (document.activeElement === document.body) element.querySelector('button')?.focus();
    };
  }, [open]);
  return (
    <div ref={anchor} className="popover-anchor">
      <Button {...button} aria-expanded={open} onClick={() => setOpen(!open)} />
      {open && <div className={cx('popover', align)}>{children(() => setOpen(false))}</div>}
    </div>
  );
}
