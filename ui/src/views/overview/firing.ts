// The alerts that fire now.

import { requestData, requestJson } from '../../api/client';
import { useFetch, type Fetched } from '../../api/useFetch';
import type { Labels } from '../../lib/quote';
import type { AlertFacts } from '../changes/incident';

export interface Firing extends AlertFacts {
  /** It is silenced or inhibited. */
  muted: boolean;
}

interface Raw {
  labels: Labels;
  annotations?: Labels;
}

const SEVERITIES = ['critical', 'warning'];

function rank({ labels, muted }: Firing): number {
  const index = SEVERITIES.indexOf(labels.severity ?? '');
  return (index < 0 ? SEVERITIES.length : index) + (muted ? 10 : 0);
}

/** Only the Alertmanager has posted alerts and silences. Only the ruler has those that go to another Alertmanager. */
async function loadFiring(signal: AbortSignal): Promise<Firing[]> {
  const [ruler, manager] = await Promise.allSettled([
    requestData<{ alerts: (Raw & { state: string; activeAt: string })[] }>('api/v1/alerts', { signal }),
    requestJson<(Raw & { startsAt: string; status: { state: string } })[]>('alertmanager/api/v2/alerts', {
      signal,
    }),
  ]);
  if (ruler.status === 'rejected' && manager.status === 'rejected') throw ruler.reason;
  const managed = (manager.status === 'fulfilled' ? manager.value : []).map(
    ({ startsAt, status, ...alert }) => ({
      ...alert,
      since: Date.parse(startsAt),
      muted: status.state === 'suppressed',
    }),
  );
  const byName = Map.groupBy(managed, ({ labels }) => labels.alertname);
  // The ruler adds its external labels to what it sends.
  const isSent = ({ labels }: Raw): boolean | undefined =>
    byName
      .get(labels.alertname)
      ?.some((sent) => Object.entries(labels).every(([name, value]) => sent.labels[name] === value));
  const others = (ruler.status === 'fulfilled' ? ruler.value.alerts : [])
    .filter((alert) => alert.state === 'firing' && !isSent(alert))
    .map((alert) => ({ ...alert, since: Date.parse(alert.activeAt), muted: false }));
  return [...managed, ...others].sort((a, b) => rank(a) - rank(b) || b.since - a.since);
}

/** The most severe first. */
export function useFiring(): Fetched<Firing[]> {
  return useFetch('firing', ({ signal }) => loadFiring(signal), { timeless: true });
}
