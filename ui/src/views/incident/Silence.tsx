// A cluster that sends nothing has no incident either, and must not look healthy.

import type { Diagnosis } from '../../api/diagnosis';
import { useAccess } from '../../api/session';
import { useFetch } from '../../api/useFetch';
import { Notice } from '../../components/Async';
import { Link } from '../../components/Link';
import { formatCount, formatTime } from '../../lib/format';
import { links } from '../../lib/links';
import { loadLastSeen, SILENT_AFTER } from '../fleet/load';

const NAMED_MAX = 5;

export function Silence({ at, signals, known }: Diagnosis) {
  const isScoped = Boolean(useAccess('read'));
  const to = Math.min(Date.parse(at), Date.now());
  const { data: lastSeen } = useFetch(
    known ? [at, isScoped] : null,
    ({ signal }) => loadLastSeen({ signal, range: { from: to, to } }, 'Metrics', isScoped),
    { timeless: true },
  );
  if (!lastSeen) return null;
  const silent = [...Map.groupBy(signals, ({ cluster }) => cluster)].flatMap(([cluster, own]) => {
    const last = lastSeen.get(cluster);
    if (last !== undefined && to - last > SILENT_AFTER)
      return `${cluster} has sent no metrics since ${formatTime(last)}.`;
    // Objects stay on record after their agent has stopped.
    const hasOnlyObjects = own.every(({ signal, status }) => signal === 'resources' || status === 'empty');
    return cluster && last === undefined && hasOnlyObjects ? `${cluster} has no recent telemetry.` : [];
  });
  if (silent.length === 0) return null;
  const more = silent.length - NAMED_MAX;
  return (
    <Notice tone="warning" action={<Link to={links.fleet()}>Open Fleet</Link>}>
      An incident may have been missed: {silent.slice(0, NAMED_MAX).join(' ')}
      {more > 0 && ` The same holds for ${formatCount(more, 'other cluster')}.`}
    </Notice>
  );
}
