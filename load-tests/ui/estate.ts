// Clusters that are all alike, with every signal. They include what the built-in rules and the usage counters would record.

import { createHash } from 'node:crypto';
import { DAY, HOUR, MINUTE } from '../../ui/src/lib/time';
import type { Server } from '../../ui/tests/harness';
import { pushConfigMap } from '../../ui/tests/objects';

type Labels = Record<string, string>;

export const WORKLOADS_PER_CLUSTER = 25;
export const NODES_PER_CLUSTER = 3;
export const SIGNALS = ['metrics', 'logs', 'traces', 'profiles'];
/** The number of clusters in which a workload fails. */
const FAILING = Number(process.env.FAILING ?? 1);
const MINUTES = 20;
/** Per workload. Two clusters fill the first page of each list too, so that both sizes show as much. */
const [LINES, TRACES] = [20, 3];

function seriesAt(end: number) {
  const series = (name: string, labels: Labels, value: (minute: number) => number) => ({
    name,
    labels,
    samples: Array.from({ length: MINUTES + 1 }, (_, i): [number, number] => [
      end - (MINUTES - i) * MINUTE,
      value(i),
    ]),
  });
  return {
    gauge: (name: string, labels: Labels, value = 1) => series(name, labels, () => value),
    counter: (name: string, labels: Labels, rate: number, since = 0) =>
      series(name, labels, (minute) => Math.max(0, minute - since) * 60 * rate),
  };
}

function objectivesOf(service: Labels, failures: number, end: number) {
  const { gauge } = seriesAt(end);
  const hourly = (name: string, labels: Labels, value: number) => ({
    name,
    labels,
    samples: [2, 1].map((age): [number, number] => [end - age * HOUR, value]),
  });
  return ['availability', 'latency'].flatMap((slo) => {
    const labels = { ...service, slo };
    return [
      gauge('sextant:slo_total:rate5m', labels, 10 + failures),
      ...(failures > 0 ? [gauge('sextant:slo_bad:rate5m', labels, failures)] : []),
      hourly('sextant:slo_total:sum30d', labels, 25e6),
      hourly(
        'sextant:slo_bad:sum30d',
        labels,
        createHash('sha256').update(JSON.stringify(labels)).digest().readUInt16BE() / 4,
      ),
      hourly('sextant:slo_hours:count30d', labels, 700),
    ];
  });
}

function workloadOf(index: number, number: number, end: number) {
  const cluster = `c-${index}`;
  const { gauge, counter } = seriesAt(end);
  const [name, place] = [`app-${number}`, { cluster, namespace: 'shop' }];
  const replicaSet = `${name}-7d9f8c6b5d`;
  const pod = { ...place, pod: `${replicaSet}-x2k4q`, node: `node-${number % NODES_PER_CLUSTER}` };
  const container = { ...pod, container: 'app' };
  const served = { ...place, service: name, span_name: 'GET /', span_kind: 'SPAN_KIND_SERVER' };
  const call = {
    client: name,
    server: `app-${(number + 1) % WORKLOADS_PER_CLUSTER}`,
    client_cluster: cluster,
    server_cluster: cluster,
    client_namespace: 'shop',
    server_namespace: 'shop',
  };
  const failures = index < FAILING && number === 0 ? 10 : 0;
  const series = [
    ...['up', 'scrape_duration_seconds', 'scrape_samples_scraped'].map((metric) =>
      gauge(metric, { ...pod, job: name, instance: pod.pod }),
    ),
    ...objectivesOf({ ...place, service: name }, failures, end),
    gauge('kube_pod_info', { ...pod, created_by_kind: 'ReplicaSet', created_by_name: replicaSet }),
    gauge('kube_pod_status_phase', { ...pod, phase: 'Running' }),
    gauge('kube_pod_status_ready', { ...pod, condition: 'true' }),
    gauge('kube_pod_container_status_restarts_total', container, 0),
    gauge('kube_deployment_spec_replicas', { ...place, deployment: name }),
    gauge('kube_deployment_status_replicas_available', { ...place, deployment: name }),
    gauge('container_memory_working_set_bytes', container, 1e8),
    counter('container_cpu_usage_seconds_total', container, 0.1),
    counter('traces_service_graph_request_total', call, 10),
    counter('traces_spanmetrics_calls_total', { ...served, status_code: 'STATUS_CODE_UNSET' }, 10),
    counter(
      'traces_spanmetrics_calls_total',
      { ...served, status_code: 'STATUS_CODE_ERROR' },
      failures,
      MINUTES - 5,
    ),
    ...['0.128', '0.512', '+Inf'].flatMap((le) => [
      counter('traces_spanmetrics_latency_bucket', { ...served, le }, 10),
      counter('traces_service_graph_request_client_seconds_bucket', { ...call, le }, 10),
    ]),
  ];
  return { name, pod, series };
}

/** Sends the 20 minutes before `end` of the cluster `c-INDEX`. */
export async function pushCluster(server: Server, index: number, end: number): Promise<void> {
  const [cluster, { gauge, counter }] = [`c-${index}`, seriesAt(end)];
  const workloads = Array.from({ length: WORKLOADS_PER_CLUSTER }, (_, i) => workloadOf(index, i, end));
  const nodes = workloads.slice(0, NODES_PER_CLUSTER).flatMap(({ pod: { node } }) => [
    gauge('kube_node_info', { cluster, node }),
    gauge('kube_node_status_condition', { cluster, node, condition: 'Ready', status: 'true' }),
    gauge('sextant_agent_build_info', {
      cluster,
      job: 'sextant-agent',
      instance: node,
      mode: 'node',
      version: '1.0.0',
    }),
  ]);
  const usage = SIGNALS.flatMap((signal) =>
    ['bytes', 'rows'].map((unit) =>
      counter(`sextant_usage_${unit}_total`, { cluster, namespace: 'shop', signal }, 100),
    ),
  );
  const alert = {
    labels: { alertname: 'CertificateExpires', severity: 'warning', cluster, namespace: 'shop' },
    startsAt: new Date(end - HOUR).toISOString(),
    endsAt: new Date(end + DAY).toISOString(),
  };
  const orderOf = (workload: number, i: number): string => `order-${index}-${workload}-${i}`;
  const spans = workloads.flatMap(({ name, pod }, workload) =>
    Array.from({ length: TRACES }, (_, i) => ({
      traceId: String((index * WORKLOADS_PER_CLUSTER + workload) * TRACES + i).padStart(32, 'a'),
      spanId: '1'.repeat(16),
      service: name,
      name: 'work',
      kind: 1,
      start: end - (i + 1) * MINUTE - workload * 1000 - index,
      durationMs: 20,
      attributes: { 'order.id': orderOf(workload, i) },
      resource: { 'k8s.cluster.name': cluster, 'k8s.namespace.name': 'shop', 'k8s.pod.name': pod.pod },
    })),
  );
  await Promise.all([
    server.post('/alertmanager/api/v2/alerts', [alert]),
    server.pushMetrics([...nodes, ...usage, ...workloads.flatMap(({ series }) => series)]),
    server.pushSpans(spans),
    server.pushProfile(`app-0{cluster=${cluster},namespace=shop}`, end - MINUTE, { 'main;serve': 5 }),
    pushConfigMap(server, { cluster, namespace: 'shop', name: 'flags', manager: 'helm' }, [
      [50, { size: '1' }],
      [40, { size: '2' }],
    ]),
    ...workloads.map(({ name, pod }, workload) =>
      server.pushLogs(
        { ...pod, workload: name },
        Array.from({ length: LINES }, (_, i) => [
          end - (LINES - i) * MINUTE + workload * 1000 + index,
          `stored ${orderOf(workload, i)}`,
        ]),
      ),
    ),
  ]);
}
