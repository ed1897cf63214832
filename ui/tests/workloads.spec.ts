import type { Page } from '@playwright/test';
import { expect, MARKUP, param, samples, settled, test } from './harness';
import { counter, gauge } from './objects';

const open = (page: Page, name: string) => page.getByRole('tab', { name, exact: true }).click();

test('a workload has all its signals, and its changes on every chart', async ({ page, demo }) => {
  await page.goto(demo.at('/ui/workloads', { from: 'now-2h' }));
  await page.getByRole('searchbox').fill('CHECK west');
  await page.getByRole('table', { name: 'Workloads' }).getByRole('link').click();
  const charts = page.getByRole('figure');
  await expect(charts).toHaveCount(8);
  for (const chart of await charts.all())
    await expect(chart.getByRole('link', { name: 'ConfigMap checkout-config' })).toBeAttached();
  await expect(page.getByRole('figure', { name: 'CPU per pod' })).toContainText('RequestLimit');

  await open(page, 'Pods');
  await expect(
    page.getByRole('table', { name: 'Pods' }).getByRole('row', { name: '/ 250m / 500m' }),
  ).toHaveCount(2);
  await open(page, 'Logs');
  await expect(page.getByRole('list', { name: 'Log lines' })).toBeVisible();
  await open(page, 'Traces');
  await expect(page.getByRole('table', { name: 'Traces' })).toContainText('POST /checkout');
  await open(page, 'Profile');
  await expect(page.getByRole('application', { name: 'Flame graph' })).toBeVisible();
  await open(page, 'Events');
  await expect(page.getByRole('list', { name: 'Events' })).toContainText(/Unhealthy.*checkout-config/);
  await open(page, 'YAML');
  await expect(page.getByRole('textbox', { name: 'YAML' })).toContainText('kind: Deployment');
  await page.getByRole('combobox', { name: 'Object' }).selectOption('ConfigMap/checkout-config');
  await open(page, 'Diff');
  await expect(page.getByRole('insertion')).toHaveText(['pool_size: 2', 'price_cache: false']);

  await open(page, 'Metrics');
  await charts.first().getByRole('link', { name: 'Deployment catalog' }).press('Enter');
  await expect(page.getByRole('insertion')).toContainText('catalog:1.14.1');
});

test('a workload keeps its golden signals in a range without spans', async ({ page, demo }) => {
  const from = Date.now() - 120_000;
  await page.goto(demo.at('/ui/workloads', { cluster: 'eu-west', name: 'checkout', from, to: from + 1 }));
  await expect(page.getByRole('figure', { name: 'Latency' })).toBeVisible();
});

test('a node has its usage, pods, logs and YAML', async ({ page, demo }) => {
  await page.goto(demo.at('/ui/nodes'));
  await page.getByRole('combobox', { name: 'Cluster' }).selectOption('us-east');
  const nodes = page.getByRole('table', { name: 'Nodes' }).getByRole('link');
  await expect(nodes).toHaveText(['us-east-1', 'us-east-2']);
  await nodes.first().click();
  await expect(page.getByRole('figure')).toHaveCount(8);
  await expect(page.getByRole('figure', { name: 'CPU of pods' })).toContainText(
    'UsedRequestsLimitsAllocatable',
  );
  await open(page, 'Logs');
  await expect(page.getByRole('list', { name: 'Log lines' })).toBeVisible();
  await open(page, 'YAML');
  await expect(page.getByRole('textbox', { name: 'YAML' })).toContainText('name: us-east-1');
  await open(page, 'Pods');
  await page.getByRole('table', { name: 'Pods' }).getByRole('link').first().click();
  await expect(page.getByText('Deployment in us-east / shop')).toBeVisible();
});

test('pods belong to workloads of any kind and name, without recording rules', async ({ page, server }) => {
  const place = { cluster: 'yard', namespace: MARKUP };
  const pod = (pod: string, kind: string, owner: string, ready = 1) => [
    gauge('kube_pod_info', { ...place, pod, node: 'crane', created_by_kind: kind, created_by_name: owner }),
    gauge('kube_pod_status_phase', { ...place, pod, phase: 'Running' }),
    gauge('kube_pod_status_ready', { ...place, pod, condition: 'true' }, ready),
  ];
  await server.pushMetrics([
    ...pod('web-5d78c9869d-x2k4p', 'ReplicaSet', 'web-5d78c9869d'),
    gauge('kube_deployment_spec_replicas', { ...place, deployment: 'web' }, 3),
    gauge('kube_deployment_status_replicas_available', { ...place, deployment: 'web' }, 1),
    ...pod('web-db-0', 'StatefulSet', 'web-db', 0),
    gauge('kube_pod_container_status_waiting_reason', {
      ...place,
      pod: 'web-db-0',
      reason: 'CrashLoopBackOff',
    }),
    ...pod('sweep-29000000-x2k4p', 'Job', 'sweep-29000000', 0),
    ...pod('etcd-crane', 'Node', 'crane'),
    ...pod(`${MARKUP}(`, '<none>', '<none>'),
  ]);
  await server.pushLogs({ ...place, pod: 'web-db-0' }, [[Date.now(), 'from the database']]);
  await server.pushLogs({ ...place, pod: 'web-5d78c9869d-x2k4p' }, [[Date.now(), 'from the web']]);

  await page.goto(server.at('/ui/workloads', place));
  const table = page.getByRole('table', { name: 'Workloads' });
  await expect(table.locator('tbody tr')).toHaveText([
    /^Criticalweb-db.*CrashLoopBackOff, 0 of 1 ready.*StatefulSet$/,
    /^Degradedweb.*1 of 3 ready.*Deployment$/,
    /^Healthy<img.*Pod$/,
    /^Healthyetcd.*Pod$/,
    /^Healthysweep.*CronJob$/,
  ]);
  for (const [index, name] of [
    'web-db-0',
    'web-5d78c9869d-x2k4p',
    `${MARKUP}(`,
    'etcd-crane',
    'sweep-29000000-x2k4p',
  ].entries()) {
    await table.getByRole('link').nth(index).click();
    await open(page, 'Pods');
    await expect(page.getByRole('table', { name: 'Pods' }).getByRole('link')).toHaveText([name, 'crane']);
    await page.goBack();
    await page.goBack();
  }
  await page.getByRole('checkbox', { name: 'Unhealthy only' }).check();
  await expect(table.getByRole('link')).toHaveText(['web-db', 'web']);
  await table.getByRole('link').last().click();
  await open(page, 'Logs');
  await expect(page.getByRole('list', { name: 'Log lines' }).getByRole('listitem')).toHaveText([
    /from the web/,
  ]);

  await page.goto(server.at('/ui/workloads', { ...place, name: `${MARKUP}(` }));
  for (const tab of ['Metrics', 'Logs', 'Traces', 'Profile', 'Events', 'YAML']) {
    await open(page, tab);
    await settled(page);
    await expect(page.getByRole('alert')).toHaveCount(0);
  }
});

test('a CronJob shows its schedule, and a metric without a source is named', async ({ page, server }) => {
  const place = { cluster: 'dock', namespace: 'shop' };
  const pod = { ...place, pod: 'custom-0' };
  await server.pushMetrics([
    gauge('kube_cronjob_info', { ...place, cronjob: 'backup', schedule: '@daily' }),
    gauge('kube_cronjob_spec_suspend', { ...place, cronjob: 'backup' }),
    gauge('kube_pod_info', { ...pod, created_by_kind: 'StatefulSet', created_by_name: 'custom' }),
    gauge('kube_pod_status_phase', { ...pod, phase: 'Running' }),
    counter('http_requests_total', { ...pod, code: '500' }, 1),
  ]);
  await page.goto(server.at('/ui/workloads', place));
  const table = page.getByRole('table', { name: 'Workloads' });
  await expect(table.getByRole('row', { name: 'custom' })).toContainText(/Unknown.*http_requests_total/);
  await table.getByRole('link', { name: 'custom' }).click();
  await expect(page.getByRole('main')).toContainText(
    /No source knows http_requests_total.*diagnosis_sources/s,
  );
  await page.goBack();
  await table.getByRole('link', { name: 'backup' }).click();
  await expect(page.getByRole('group', { name: 'Schedule' })).toContainText(/@daily.*Suspended/);
  await expect(page.getByRole('group', { name: 'Last success' })).toContainText('None');
});

test('a service leads to the workload whose pods send its spans', async ({ page, server }) => {
  const resource = { 'k8s.cluster.name': 'dock', 'k8s.namespace.name': 'pier', 'k8s.pod.name': 'winch-0' };
  const owner = { created_by_kind: 'StatefulSet', created_by_name: 'winch' };
  await server.pushMetrics([
    gauge('kube_pod_info', { cluster: 'dock', namespace: 'pier', pod: 'winch-0', ...owner }),
  ]);
  const ids = { traceId: 'd0c'.padEnd(32, '1'), spanId: 'd0c'.padEnd(16, '1') };
  await server.pushSpans([
    { ...ids, service: 'hoisting', name: 'lift', start: Date.now() - 5000, durationMs: 5, resource },
  ]);
  await page.goto(server.at('/ui/workloads', { name: 'hoisting', tab: 'traces' }));
  await expect(page.getByText('StatefulSet in dock / pier')).toBeVisible();
  await expect(page.getByRole('table', { name: 'Traces' })).toContainText('lift');
  await page.getByRole('main').getByRole('link', { name: 'Service map' }).click();
  expect(param(page, 'service')).toBe('hoisting');
});

test('the pods of a rollout count together, and a job keeps apart from its namesake', async ({
  page,
  server,
}) => {
  const place = { cluster: 'dock', namespace: 'rollout' };
  const pod = (kind: string, owner: string, suffix: string, isCrashing: boolean) => {
    const labels = { ...place, pod: `${owner}-${suffix}` };
    const container = { ...labels, container: 'app' };
    return [
      gauge('kube_pod_info', { ...labels, created_by_kind: kind, created_by_name: owner }),
      gauge('kube_pod_status_phase', { ...labels, phase: 'Running' }),
      gauge('kube_pod_status_ready', { ...labels, condition: 'true' }, Number(!isCrashing)),
      gauge(
        'kube_pod_container_status_waiting_reason',
        { ...container, reason: 'CrashLoopBackOff' },
        Number(isCrashing),
      ),
      gauge('container_memory_working_set_bytes', container, 2 ** 20),
      {
        name: 'kube_pod_container_status_restarts_total',
        labels: container,
        samples: samples(15, (minute) => Number(isCrashing && minute > 7), 60_000),
      },
    ];
  };
  await server.pushMetrics([
    ...pod('ReplicaSet', 'pay-5d78c9869d', 'x2k4p', false),
    ...pod('ReplicaSet', 'pay-5d78c9869d', 'x2k4q', true),
    ...pod('ReplicaSet', 'pay-6d78c9869f', 'x2k4p', true),
    ...pod('Job', 'pay', 'x2k4p', false),
    counter('traces_spanmetrics_calls_total', { ...place, service: 'pay', span_kind: 'SPAN_KIND_SERVER' }, 7),
  ]);
  await page.goto(server.at('/ui/workloads', { ...place, from: 'now-5m' }));
  await expect(page.getByRole('table', { name: 'Workloads' }).locator('tbody tr')).toHaveText([
    /rolloutCrashLoopBackOff, 1 of 3 ready, 2 restarts in the last 15m1\/37\/s.*3 MiBDeployment$/,
    /^Healthypay.*1\/1–+1 MiBJob$/,
  ]);
});

test("a pod's logs include the streams that lack the plain labels", async ({ page, start }) => {
  const server = await start();
  // Only streams from before an upgrade usually lack them. But the server also does not copy a name of over 253 bytes.
  const long = (name: string): string => name.padEnd(254, 'x');
  const [cluster, namespace, pod] = [long('eu'), long('shop'), long('cart')];
  const place = { cluster, namespace };
  const renamed = { k8s_cluster_name: cluster, k8s_namespace_name: namespace, k8s_pod_name: pod };
  const streams: Record<string, Record<string, string>> = {
    'own plain': { ...place, pod },
    'own renamed': renamed,
    'own without a cluster': { namespace, pod },
    'another pod': { ...renamed, k8s_pod_name: long('till') },
    'another cluster': { ...renamed, k8s_cluster_name: long('us') },
    'no pod': place,
  };
  const now = Date.now();
  for (const [line, labels] of Object.entries(streams)) await server.pushLogs(labels, [[now, line]]);
  await page.goto(server.at('/ui/workloads', { ...place, kind: 'Pod', name: pod, tab: 'logs' }));
  const lines = page.getByRole('list', { name: 'Log lines' }).getByRole('listitem');
  await expect(lines).toHaveText([/own [prw]/, /own [prw]/, /own [prw]/]);

  const [traceId, spanId] = ['7'.repeat(32), '1'.repeat(16)];
  const resource = { 'k8s.cluster.name': cluster, 'k8s.namespace.name': namespace, 'k8s.pod.name': pod };
  await server.pushSpans([
    { traceId, spanId, service: 'cart', name: 'pay', start: now, durationMs: 5, resource },
  ]);
  await page.goto(server.at('/ui/traces', { trace: traceId, span: spanId }));
  await page.getByRole('link', { name: 'All logs of the pod' }).click();
  await expect(lines).toHaveText([/own [prw]/, /own [prw]/, /own [prw]/]);
});
