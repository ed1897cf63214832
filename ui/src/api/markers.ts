// Changes to Kubernetes objects, as markers for charts.

import type { Marker } from '../chart/types';
import { links, type Scope } from '../lib/links';
import { changeId, relatedChanges } from './changes';
import { useFetch } from './useFetch';

/** The changes in the time range, without symptoms. A chart is still useful without them, so errors give none. */
export function useChangeMarkers(scope: (Scope & { workload?: string }) | null): Marker[] | undefined {
  return useFetch(scope, async (context) =>
    (await relatedChanges(context, scope ?? {}))
      .filter(({ category }) => category !== 'symptom')
      .map((change) => ({
        time: change.time,
        label: change.summary + (change.actor && ` (by ${change.actor})`),
        to: links.changes({ ...scope, around: change.version, change: changeId(change) }),
      })),
  ).data;
}
