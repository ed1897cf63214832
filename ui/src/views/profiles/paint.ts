// Draws the visible part of a flame graph on a canvas.

import { canvasColor, colorOf } from '../../lib/theme';
import { shares, type Flame, type Frame } from './flame';

export const ROW_HEIGHT = 20;
/** Narrower frames are drawn together, as one gray block. */
const WIDTH_MIN = 2;
const PADDING = 4;

export interface View {
  flame: Flame;
  /** It fills the width. */
  focus: Frame;
  /** Frames that do not match are faded. */
  matches?: (name: string) => boolean;
  width: number;
  height: number;
  scrollTop: number;
}

/** The frame's left edge and width in pixels, cut to the view. */
export function place({ focus, width }: Pick<View, 'focus' | 'width'>, frame: Frame): [number, number] {
  const scale = width / focus.width;
  const left = Math.max(0, (frame.x - focus.x) * scale);
  return [left, Math.min(width, (frame.x + frame.width - focus.x) * scale) - left];
}

/** The frames of one package or library have one color. */
function packageOf(name: string): string {
  return /^(.*\/)?[^.:\s]*/.exec(name.slice(0, 200))?.[0] ?? '';
}

/** A color and its opacity. In a diff, red has grown and green has shrunk, relative to the frame's own size. */
function shade(flame: Flame, frame: Frame): [string, number] {
  if (!flame.isDiff) return [frame.parent ? colorOf(packageOf(frame.name)) : 'var(--series-9)', 0.42];
  const [before, after] = shares(flame, frame);
  const change = (after - before) / (Math.max(before, after) || 1);
  if (Math.abs(change) < 0.05) return ['var(--series-9)', 0.25];
  return [change > 0 ? 'var(--danger)' : 'var(--ok)', 0.14 + 0.42 * Math.abs(change)];
}

/** Shortens a name, first by its directories. */
function fitted(name: string, length: number): string {
  if (name.length <= length) return name;
  const short = name.slice(name.lastIndexOf('/') + 1) || name;
  return short.length <= length ? short : `${short.slice(0, length - 1)}…`;
}

export function paint(canvas: HTMLCanvasElement, view: View): void {
  const { flame, focus, matches, width, height, scrollTop } = view;
  canvas.width = Math.round(width * devicePixelRatio);
  canvas.height = Math.round(height * devicePixelRatio);
  const context = canvas.getContext('2d');
  if (!context) return;
  context.scale(devicePixelRatio, devicePixelRatio);
  context.font = `11px ${canvasColor('var(--mono)')}`;
  context.textBaseline = 'middle';
  const letter = context.measureText('m').width;
  const colors = new Map<string, string>();
  const ink = (color: string, alpha: number): void => {
    if (!colors.has(color)) colors.set(color, canvasColor(color));
    context.fillStyle = colors.get(color) ?? color;
    context.globalAlpha = alpha;
  };

  const first = Math.floor(scrollTop / ROW_HEIGHT);
  for (const level of flame.levels.slice(first, first + Math.ceil(height / ROW_HEIGHT) + 1)) {
    const y = (level[0]?.depth ?? 0) * ROW_HEIGHT - scrollTop;
    let block: { left: number; right: number; found: boolean } | undefined;
    const endBlock = (): void => {
      if (!block) return;
      ink(block.found ? 'var(--accent)' : 'var(--series-9)', block.found ? 0.8 : 0.2);
      context.fillRect(
        block.left,
        y,
        Math.max(block.found ? 1 : 0.5, block.right - block.left),
        ROW_HEIGHT - 1,
      );
      block = undefined;
    };
    for (const frame of level) {
      const [left, size] = place(view, frame);
      if (size <= 1e-6) continue;
      const found = matches?.(frame.name);
      if (size < WIDTH_MIN) {
        if (block && (left - block.right > 1 || (block.found !== Boolean(found) && left - block.left >= 1)))
          endBlock();
        block = { left: block?.left ?? left, right: left + size, found: Boolean(found || block?.found) };
        continue;
      }
      endBlock();
      const faded = found === false || (!found && frame.depth < focus.depth);
      const [color, alpha] = shade(flame, frame);
      ink(found === false ? 'var(--series-9)' : color, faded ? 0.14 : found ? Math.max(alpha, 0.55) : alpha);
      context.fillRect(left, y, size - 1, ROW_HEIGHT - 1);
      const length = Math.floor((size - 2 * PADDING) / letter);
      if (length < 3) continue;
      ink(faded ? 'var(--text-muted)' : 'var(--text)', 1);
      context.fillText(fitted(frame.name, length), left + PADDING, y + ROW_HEIGHT / 2, size - PADDING);
    }
    endBlock();
  }
}
