import { useEffect, useRef } from 'react';
import { linesBetween, pageSize, toMillis, toNanos, type Line } from '../../api/logs';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { LinkButton } from '../../components/Button';
import { Dialog } from '../../components/Dialog';
import { Select } from '../../components/Form';
import { formatClock } from '../../lib/format';
import { links } from '../../lib/links';
import { around } from '../../lib/related';
import { setParams, useChoice, useParam } from '../../lib/router';
import { HOUR, MINUTE } from '../../lib/time';
import { LEVEL_COLORS, levelOf, plainText } from './line';

const SIZES = ['20', '100', '500'] as const;
/** How far from the line its neighbours are looked for. */
const REACH = toNanos(6 * HOUR);

function Neighbours({ lines, ns }: { lines: Line[]; ns: bigint }) {
  const list = useRef<HTMLDivElement>(null);
  useEffect(
    () => void list.current?.querySelector('[aria-current=true]')?.scrollIntoView({ block: 'center' }),
    [lines],
  );
  return (
    <div ref={list} className="logs-list logs-context" role="list" aria-label="Context" tabIndex={0}>
      {lines.map((line, index) => (
        <div
          key={index}
          role="listitem"
          aria-current={line.ns === ns}
          className="logs-line logs-row"
          style={{ borderLeftColor: LEVEL_COLORS.get(levelOf(line)) }}
        >
          <span className="logs-time">{formatClock(toMillis(line.ns), true)}</span>
          <span className="grow logs-wrapped">{plainText(line.text.slice(0, 10_000))}</span>
        </div>
      ))}
    </div>
  );
}

function ContextDialog({ ns, stream }: { ns: bigint; stream: string }) {
  const [size, setSize] = useChoice('contextLines', SIZES);
  const fetched = useFetch(
    [String(ns), stream, size],
    async ({ signal }) => {
      const most = await pageSize(signal);
      const [before, after] = await Promise.all([
        linesBetween(signal, stream, [ns - REACH, ns], Math.min(most, Number(size)), 'backward'),
        linesBetween(signal, stream, [ns, ns + REACH], Math.min(most, Number(size) + 1), 'forward'),
      ]);
      return [...before.reverse(), ...after];
    },
    { timeless: true },
  );
  const time = toMillis(ns);
  return (
    <Dialog
      title="Context"
      wide
      onClose={() => setParams({ context: null, stream: null, contextLines: null })}
    >
      <div className="row">
        <code className="grow truncate muted" title={stream}>
          {stream}
        </code>
        <Select
          label="Lines before and after"
          value={size}
          onChange={(value) => setSize(value as typeof size)}
          options={SIZES.map((count) => [count, `±${count} lines`] as const)}
        />
        <LinkButton
          icon="explore"
          to={links.logs({ query: stream, ...around({ from: time, to: time }, 5 * MINUTE) })}
        >
          Open the stream
        </LinkButton>
      </div>
      <Async of={fetched} empty={<Empty title="The stream has no lines around this time" />}>
        {(lines) => <Neighbours lines={lines} ns={ns} />}
      </Async>
    </Dialog>
  );
}

/** The unfiltered lines of the stream in `stream` around the time in `context`, while the URL has both. */
export function Context() {
  const [ns] = useParam('context');
  const [stream] = useParam('stream');
  return /^\d{1,19}$/.test(ns) && stream ? <ContextDialog ns={BigInt(ns)} stream={stream} /> : null;
}
