// Loads that the tabs share. A process may lack a route, and a credential may lack the permission for it.

import { ApiError, requestJson } from '../../api/client';
import { promql, type Sample } from '../../api/query';
import { useSession } from '../../api/session';
import { useFetch, type Fetched } from '../../api/useFetch';
import { Empty } from '../../components/Async';
import { selector } from '../../lib/quote';
import { HOUR } from '../../lib/time';

export function hasStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof ApiError && statuses.includes(error.status);
}

/** For `catch`: gives `undefined` for these statuses. */
export const tolerate =
  (...statuses: number[]) =>
  (error: unknown): undefined => {
    if (!hasStatus(error, ...statuses)) throw error;
  };

/** Like `useFetch`, for what shows the present whatever the time range is. */
export function usePresent<T>(key: string, load: (signal: AbortSignal) => Promise<T>): Fetched<T> {
  return useFetch(key, ({ signal }) => load(signal), { timeless: true });
}

/** Whether the user reads only in scopes. Requests about whole tenants would then just fill the audit trail. */
export function useIsScoped(): boolean {
  const reads = Object.values(useSession().access ?? {}).map(({ read }) => read);
  return reads.some(Boolean) && !reads.includes(null);
}

/** Like `usePresent`, for a route that refuses scoped users. */
export function useUnscoped<T>(key: string, load: (signal: AbortSignal) => Promise<T>): Fetched<T> {
  const refuse = () => Promise.reject(new ApiError(403, 'This needs a credential without a scope.'));
  return usePresent(key, useIsScoped() ? refuse : load);
}

export function queryNow(signal: AbortSignal, query: string): Promise<Sample[]> {
  return promql.instant({ signal, range: { from: Date.now() - HOUR, to: Date.now() } }, query);
}

export interface Stored {
  head_series?: number;
  head_samples?: number;
  head_streams?: number;
  head_lines?: number;
  head_rows?: number;
  blocks: number;
  block_samples?: number;
  block_lines?: number;
  block_rows?: number;
  block_bytes: number;
}

export interface Overview {
  version: string;
  multi_tenancy: boolean;
  listeners: { name: string; address: string }[];
  /** A tenant's own numbers are those of its metrics. With `error`, it has none. */
  tenants: (Stored & { tenant: string; error?: string; logs: Stored; tables: Record<string, Stored> })[];
}

export function useOverview(): Fetched<Overview> {
  return useUnscoped('overview', (signal) => requestJson<Overview>('api/v1/overview', { signal }));
}

export function Restricted({ what }: { what: string }) {
  return (
    <Empty title={`${what} are not shown to your credential`}>
      They concern all tenants, so they need the permission "read" for every tenant, without a scope.
    </Empty>
  );
}

export const NO_QUERIER = (
  <Empty title="This process does not serve queries">Open the UI of a querier to see this.</Empty>
);

/** Selects what agents write about themselves. The chart scrapes them too, and those series have no `mode`. */
export const ownSeries = (labels: Record<string, string | undefined> = {}): string =>
  selector({ job: 'sextant-agent', ...labels }, 'mode!=""');
