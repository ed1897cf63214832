import { Empty, Notice } from '../../components/Async';
import { Badge } from '../../components/Badge';
import { formatCount } from '../../lib/format';
import { LogList } from './LogList';
import type { Pick } from './query';
import { TAIL_LINES_MAX, useTail } from './useTail';

const STATES = {
  connecting: <Badge>Connecting</Badge>,
  open: <Badge tone="ok">Live</Badge>,
  reconnecting: <Badge tone="warning">Reconnecting</Badge>,
  closed: <Badge tone="danger">Stopped</Badge>,
};

/** Lines as they arrive, the newest at the top. */
export function Live({ query, wrap, onPick }: { query: string; wrap: boolean; onPick: Pick }) {
  const { lines, state, reason, dropped } = useTail(query);
  return (
    <div className="logs-live">
      {state === 'closed' && <Notice tone="danger">{reason}</Notice>}
      {state === 'reconnecting' && (
        <Notice tone="warning">
          There is no connection. If this lasts, check that your proxy passes WebSockets.
        </Notice>
      )}
      {dropped && (
        <Notice tone="warning">Some lines were skipped. Stop the live tail to see all of them.</Notice>
      )}
      {lines.length === 0 ? (
        <Empty title="Waiting for lines" />
      ) : (
        <LogList lines={lines} query={query} wrap={wrap} onPick={onPick} live />
      )}
      <div className="logs-footer">
        {STATES[state]}
        {lines.length >= TAIL_LINES_MAX && 'The newest '}
        {formatCount(lines.length, 'line')}
      </div>
    </div>
  );
}
