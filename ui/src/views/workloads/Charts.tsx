// The golden signals of a workload, and its usage against its requests and limits.

import type { Measure, Resolved, WorkloadDetails } from '../../api/workloads';
import type { Marker } from '../../chart/types';
import { Panel } from '../../components/Panel';
import { useRange } from '../../lib/range';
import { rateWindow, type TimeRange } from '../../lib/time';
import { ChartGroup, type Chart, type Line } from './ChartGroup';
import { errorShareText, hasUnknownErrors, isEstimated, latencyText, rateText, windowText } from './figures';
import { NoRequests } from './Missing';
import { CONTAINERS, narrowed } from './subject';

interface Props<Of> {
  of: Of;
  markers: Marker[] | undefined;
  range?: TimeRange;
}

const MUTED = { color: 'var(--text-muted)', dashed: true };
const DANGER = { color: 'var(--danger)' };
const SMALL_HEIGHT = 120;

export function GoldenSignals({ of, ...group }: Props<WorkloadDetails>) {
  const frame = useRange();
  const window = rateWindow(group.range ?? frame);
  const { requests, queries, rules } = of;
  if (!requests || !queries) {
    return (
      <Panel>
        <NoRequests title="No requests, errors or latency" unmatched={of.unmatched_metrics} />
      </Panel>
    );
  }
  const line = (measure: Measure, name: string, look?: Partial<Line>): Line[] => {
    const query = queries[measure]?.replaceAll('$__rate_interval', window);
    return query ? [{ query, name, ...look }] : [];
  };
  const note = (figure: string): string | undefined => figure && `${figure} in ${windowText(of)}`;
  const percentile = (name: Measure): Line[] =>
    isEstimated(requests) ? line(name, `~${name}`, { dashed: true }) : line(name, name);
  const hasPercentiles = typeof requests.p95 === 'number';
  const charts: Chart[] = [
    {
      title: 'Requests',
      note: note(rateText(requests)),
      unit: 'cps',
      queries: [
        ...line('requests', 'All'),
        ...line('estimated', 'Estimated', { dashed: true, isRare: true }),
      ],
      recorded: rules?.requests,
    },
    {
      title: 'Errors',
      note: note(errorShareText(requests)),
      unit: 'percentunit',
      queries: [
        ...line('errors', hasUnknownErrors(requests) ? 'Failed, of known outcomes' : 'Failed', DANGER),
        ...line('unknown', 'Unknown', { ...MUTED, isRare: true }),
      ],
      recorded: rules?.errors,
    },
    {
      title: 'Latency',
      note: note(latencyText(requests, requests)),
      unit: 's',
      queries: hasPercentiles
        ? [
            ...(['p95', 'p99', 'p50'] as const).flatMap(percentile),
            ...line('failed_p95', 'p95 of failures', { ...DANGER, isRare: true }),
          ]
        : line('mean', 'Mean'),
      recorded: hasPercentiles ? rules?.p95 : rules?.mean,
    },
  ];
  return <ChartGroup of={of} rows={[charts.filter((chart) => chart.queries.length > 0)]} {...group} />;
}

/** A series for each of the busiest pods, since a limit applies to each pod and not to their sum. */
export function Usage({ of, ...group }: Props<Resolved>) {
  const frame = useRange();
  const window = rateWindow(group.range ?? frame);
  const { pods } = of.selectors;
  if (!pods) return null;
  const own = (metric: string, ...more: string[]): string => metric + narrowed(pods, ...more);
  const rate = (metric: string, ...more: string[]): string => `rate(${own(metric, ...more)}[${window}])`;
  const perPod = (vector: string): string =>
    `sum by (pod) (max by (cluster, namespace, pod, container) (${vector}))`;
  const against = (resource: string, used: string): Line[] => {
    const granted = (what: string): string =>
      `max(${perPod(own(`kube_pod_container_resource_${what}`, `resource="${resource}"`))})`;
    return [
      { query: `topk(10, ${perPod(used)})`, name: ({ pod = '' }) => pod.replace(`${of.name}-`, '') },
      { query: granted('requests'), name: 'Request', ...MUTED },
      { query: granted('limits'), name: 'Limit', ...DANGER, dashed: true },
    ];
  };
  const periods = (what: string): string => `sum(${rate(`container_cpu_cfs_${what}_total`, CONTAINERS)})`;
  const network = (way: string): string =>
    `sum(max by (cluster, namespace, pod, interface) (${rate(`container_network_${way}_bytes_total`)}))`;
  const ready = `sum(max by (cluster, namespace, pod) (${own('kube_pod_status_ready', 'condition="true"')}))`;
  const restarts = `round(sum(increase(${own('kube_pod_container_status_restarts_total')}[${window}])))`;
  const large: Chart[] = [
    {
      title: 'CPU per pod',
      unit: 'cores',
      queries: against('cpu', rate('container_cpu_usage_seconds_total', CONTAINERS)),
    },
    {
      title: 'Memory per pod',
      unit: 'bytes',
      queries: against('memory', own('container_memory_working_set_bytes', CONTAINERS)),
    },
  ];
  const small: Chart[] = [
    {
      title: 'CPU throttling',
      unit: 'percentunit',
      queries: [
        { name: 'Throttled periods', query: `${periods('throttled_periods')} / ${periods('periods')}` },
      ],
    },
    {
      title: 'Network',
      unit: 'binBps',
      queries: [
        { name: 'Received', query: network('receive') },
        { name: 'Sent', query: network('transmit') },
      ],
    },
    {
      title: 'Readiness and restarts',
      queries: [
        { name: 'Ready pods', query: ready, color: 'var(--ok)' },
        { name: 'Restarts', query: restarts, ...DANGER },
      ],
    },
  ];
  const rows = [large, small.map((chart) => ({ ...chart, height: SMALL_HEIGHT }))];
  return <ChartGroup of={of} rows={rows} {...group} />;
}
