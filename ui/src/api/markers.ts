// Changes to Kubernetes objects, as markers for charts.

import type { Marker } from '../chart/types';
import { links, type Scope } from '../lib/links';
import { rfc3339 } from '../lib/time';
import { requestJson } from './client';
import { useFetch } from './useFetch';

interface Annotation {
  time: number;
  title: string;
  text: string;
  tags: string[];
}

/** The changes in the time range, without symptoms. A chart is still useful without them, so errors give none. */
export function useChangeMarkers(scope: (Scope & { workload?: string }) | null): Marker[] | undefined {
  return useFetch(scope, async ({ signal, range }) => {
    const params = { ...scope, from: Math.floor(range.from), to: Math.ceil(range.to) };
    const found = await requestJson<Annotation[]>('api/v1/changes/annotations', { params, signal });
    return found
      .filter(({ tags }) => tags[0] !== 'symptom')
      .map(({ time, title, text }) => ({
        time,
        label: `${title}: ${text}`,
        to: links.changes({ ...scope, around: rfc3339(time) }),
      }));
  }).data;
}
