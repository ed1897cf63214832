import type { ReactNode } from 'react';
import { createPortal } from 'react-dom';

/** Floats beside a point of the viewport, on the side that has more room. */
export function Tooltip({ x, y, children }: { x: number; y: number; children: ReactNode }) {
  const style = {
    ...(x < innerWidth / 2 ? { left: x + 14 } : { right: innerWidth - x + 14 }),
    ...(y < innerHeight * 0.6 ? { top: y + 14 } : { bottom: innerHeight - y + 14 }),
  };
  return createPortal(
    <div className="tooltip" role="tooltip" style={style}>
      {children}
    </div>,
    document.querySelector('dialog[open]') ?? document.body,
  );
}
