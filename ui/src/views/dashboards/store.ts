// The tenant's dashboards on the server.

import { ApiError, requestData, requestJson, type Envelope } from '../../api/client';
import { useSession } from '../../api/session';
import { download } from '../../lib/dom';
import type { Json } from './model/json';

export interface Summary {
  uid: string;
  title: string;
  tags: string[];
  version: number;
  updated: string;
}

export interface Stored {
  dashboard: Json;
  version: number;
  updated: string;
}

const PATH = 'api/v1/dashboards';
const pathOf = (uid: string): string => `${PATH}/${encodeURIComponent(uid)}`;

export const hasStatus = (error: unknown, status: number): boolean =>
  error instanceof ApiError && error.status === status;

export const listDashboards = ({ signal }: { signal: AbortSignal }) =>
  requestJson<Envelope<Summary[]>>(PATH, { signal });

export const loadDashboard = (uid: string, signal?: AbortSignal) =>
  requestData<Stored>(pathOf(uid), { signal });

export const deleteDashboard = (uid: string) => requestData(pathOf(uid), { method: 'DELETE' });

/** Fails with 409 unless the uid is new, `version` is the stored one, or `overwrite` is set. Returns the uid. */
export async function saveDashboard(
  dashboard: Json,
  replaces: { version?: number; overwrite?: boolean } = {},
) {
  return (await requestData<{ uid: string }>(PATH, { json: { dashboard, ...replaces } })).uid;
}

export function exportDashboard(uid: string, dashboard: Json): void {
  download(
    `${uid}.json`,
    new Blob([`${JSON.stringify(dashboard, null, 2)}\n`], { type: 'application/json' }),
  );
}

export function useMayWrite(): boolean {
  return useSession().permissions.includes('write');
}
