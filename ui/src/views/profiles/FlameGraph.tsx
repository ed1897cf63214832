import { useLayoutEffect, useMemo, useRef, useState, type KeyboardEvent, type MouseEvent } from 'react';
import { Button } from '../../components/Button';
import { Tooltip } from '../../components/Tooltip';
import { useSize } from '../../lib/dom';
import { formatValue } from '../../lib/format';
import { useParam } from '../../lib/router';
import { useTheme } from '../../lib/theme';
import { matchedShare, nameFilter, shares, type Flame, type Frame } from './flame';
import { paint, place, ROW_HEIGHT } from './paint';
import './profiles.css';

interface Props {
  flame: Flame;
  /** Highlights the functions whose names contain it. */
  search: string;
  /** In pixels. Without it, the graph takes the height of its parent. */
  maxHeight?: number;
}

const percent = (share: number): string => formatValue(share, 'percentunit');

/** A frame's values, as a title and a text each. */
function describe(flame: Flame, frame: Frame): [string, string][] {
  const text = (value: number, share: number): string =>
    `${formatValue(value, flame.unit)} (${percent(share)})`;
  const [before, after] = shares(flame, frame);
  if (!flame.isDiff) {
    return [
      ['Total', text(frame.total, after)],
      ['Self', text(frame.self, shares(flame, frame, true)[1])],
    ];
  }
  const change = before === 0 ? 'new' : `${after > before ? '+' : ''}${percent(after / before - 1)}`;
  return [
    ['Baseline', text(frame.baseTotal, before)],
    ['Comparison', text(frame.total, after)],
    ['Change of share', change],
  ];
}

/** Callers are above their callees. A click or Enter zooms to a frame, which is in the URL as `frame`. */
export function FlameGraph({ flame, search, maxHeight }: Props) {
  const [focusId, setFocusId] = useParam('frame');
  const scroller = useRef<HTMLDivElement>(null);
  const canvas = useRef<HTMLCanvasElement>(null);
  const { width, height } = useSize(scroller);
  const theme = useTheme();
  const [scrollTop, setScrollTop] = useState(0);
  const [pointed, setPointed] = useState<{ flame: Flame; frame: Frame; at?: { x: number; y: number } }>();
  const current = pointed?.flame === flame ? pointed : undefined;

  const focus = useMemo(() => {
    const [depth = NaN, id] = focusId.split('-').map((part) => parseInt(part, 36));
    return flame.levels[depth]?.find((frame) => frame.id === id) ?? flame.root;
  }, [flame, focusId]);
  const matches = useMemo(() => (search ? nameFilter(search) : undefined), [search]);
  const matched = useMemo(() => matches && matchedShare(flame, matches), [flame, matches]);
  useLayoutEffect(() => {
    if (canvas.current && width > 0)
      paint(canvas.current, { flame, focus, matches, width, height, scrollTop });
  }, [flame, focus, matches, width, height, scrollTop, theme]);

  const zoom = (frame: Frame): void =>
    setFocusId(frame.parent ? `${frame.depth.toString(36)}-${frame.id.toString(36)}` : '');
  const isVisible = (frame: Frame): boolean => place({ focus, width }, frame)[1] > 1e-6;

  const frameAt = ({ clientX, clientY, currentTarget }: MouseEvent): Frame | undefined => {
    const box = currentTarget.getBoundingClientRect();
    const x = focus.x + ((clientX - box.left) / width) * focus.width;
    const level = flame.levels[Math.floor((clientY - box.top + scrollTop) / ROW_HEIGHT)];
    return level?.find((frame) => frame.x <= x && x < frame.x + frame.width);
  };

  const onKeyDown = (event: KeyboardEvent): void => {
    const frame = current?.frame ?? focus;
    const level = flame.levels[frame.depth] ?? [];
    const moves: Record<string, () => Frame | undefined> = {
      ArrowUp: () => frame.parent,
      ArrowDown: () => frame.children.filter(isVisible).sort((a, b) => b.width - a.width)[0],
      ArrowLeft: () => level[level.indexOf(frame) - 1],
      ArrowRight: () => level[level.indexOf(frame) + 1],
      Enter: () => (zoom(frame), frame),
      Escape: () => (zoom(flame.root), frame),
    };
    const move = moves[event.key];
    if (!move || event.altKey || event.metaKey) return;
    event.preventDefault();
    const next = move();
    if (!next || !isVisible(next)) return;
    setPointed({ flame, frame: next });
    const top = next.depth * ROW_HEIGHT;
    scroller.current?.scrollTo({ top: Math.min(top, Math.max(scrollTop, top + ROW_HEIGHT - height)) });
  };

  const shown = current?.frame ?? focus;
  const [left, size] = place({ focus, width }, shown);
  return (
    <div className="profiles-flame">
      <div
        ref={scroller}
        className="profiles-scroller"
        style={{ maxHeight }}
        role="application"
        aria-label="Flame graph"
        aria-description="Arrow keys move between frames, Enter zooms in, and Escape zooms out."
        tabIndex={0}
        onKeyDown={onKeyDown}
        onScroll={({ currentTarget }) => setScrollTop(currentTarget.scrollTop)}
      >
        <div style={{ height: flame.levels.length * ROW_HEIGHT }}>
          <canvas
            ref={canvas}
            style={{ width, height }}
            onMouseMove={(event) => {
              const frame = frameAt(event);
              setPointed(frame && { flame, frame, at: { x: event.clientX, y: event.clientY } });
            }}
            onMouseLeave={() => setPointed(undefined)}
            onClick={(event) => {
              const frame = frameAt(event);
              if (frame) zoom(frame);
            }}
          />
          {current && size > 0 && (
            <div
              className="profiles-cursor"
              style={{
                left,
                top: shown.depth * ROW_HEIGHT,
                width: Math.max(2, size - 1),
                height: ROW_HEIGHT - 1,
              }}
            />
          )}
        </div>
      </div>
      <div className="profiles-status">
        <span className="grow truncate" role="status" aria-label="Frame">
          <span className="mono">{shown.name}</span>
          {flame.isDiff
            ? ` · ${shares(flame, shown).map(percent).join(' → ')}`
            : describe(flame, shown).map(([title, text]) => ` · ${title} ${text}`)}
        </span>
        {matched !== undefined && <span className="number">{percent(matched)} matched</span>}
        {flame.isDiff && (
          <span className="profiles-key">
            Smaller share <i /> Larger
          </span>
        )}
        {focus.parent && (
          <Button quiet icon="zoomOut" onClick={() => zoom(flame.root)}>
            Reset zoom
          </Button>
        )}
      </div>
      {current?.at && (
        <Tooltip {...current.at}>
          <div className="mono strong">{shown.name.slice(0, 1000)}</div>
          {describe(flame, shown).map(([title, text]) => (
            <div key={title} className="row">
              <span className="grow muted">{title}</span>
              <span className="number">{text}</span>
            </div>
          ))}
        </Tooltip>
      )}
    </div>
  );
}
