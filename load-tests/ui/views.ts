// The views that are compared between few and many clusters.

import { PAGES } from '../../ui/src/frame/views';
import { formatCount } from '../../ui/src/lib/format';
import { NODES_PER_CLUSTER, SIGNALS, WORKLOADS_PER_CLUSTER } from './estate';

const WORKLOAD = 'workloads?cluster=c-0&namespace=shop&name=app-0';
const withTabs = (view: string, tabs: string): string[] =>
  tabs.split(' ').map((tab) => `${view}${view.includes('?') ? '&' : '?'}tab=${tab}`);

const QUERIES: Record<string, string> = {
  search: 'order-0-1-2',
  logs: '{namespace="shop"}',
  metrics: 'sum(rate(container_cpu_usage_seconds_total[5m]))',
  sql: 'SELECT service_name, count(*) FROM spans GROUP BY 1',
};

/** Paths below `/ui/`. */
export const VIEWS = [
  ...PAGES.map(({ name }) => (QUERIES[name] ? `${name}?query=${QUERIES[name]}` : name)),
  // Links to an incident name its cluster.
  'incident?cluster=c-0',
  'nodes?cluster=c-0&name=node-0',
  `traces?trace=${'0'.padStart(32, 'a')}`,
  WORKLOAD,
  ...withTabs(WORKLOAD, 'endpoints errors releases objectives'),
  ...withTabs('status', 'agents targets usage'),
];

/** For each view that lists or counts everything, a selector that matches only if nothing is missing. */
export function proofs(clusters: number): Record<string, string> {
  const [workloads, nodes] = [clusters * WORKLOADS_PER_CLUSTER, clusters * NODES_PER_CLUSTER];
  const rows = (count: number): string => `table[aria-rowcount="${count + 1}"]`;
  return {
    overview: `main:has(.incident-list):has(${rows(clusters)}) :text("of ${formatCount(workloads)}")`,
    alerts: `:text("${formatCount(clusters, 'alert')}")`,
    objectives: `${rows(2 * workloads)}, :text("with the least budget")`,
    fleet: rows(clusters),
    workloads: rows(workloads),
    nodes: rows(nodes),
    map: rows(workloads),
    volume: rows(clusters * SIGNALS.length),
    incident: 'h1:has-text("app-0")',
    [`search?query=${QUERIES.search}`]: `main:has(${rows(1)}):has-text("stored ${QUERIES.search}")`,
    'status?tab=agents': rows(nodes),
    'status?tab=targets': rows(workloads),
  };
}
