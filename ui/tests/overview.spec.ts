import { eventually, expect, MARKUP, param, samples, test } from './harness';
import { gauge } from './objects';

test('it shows the incidents and what changed in all clusters, or in one', async ({ page, demo }) => {
  await page.goto(demo.at('/', { from: 'now-3h' }));
  // The demo's dead exporter adds a warning once it has run for ten minutes.
  const incidents = page
    .getByRole('region', { name: 'Incidents' })
    .getByRole('listitem')
    .filter({ hasNotText: 'Targets of redis-exporter are down' });
  // Until the ruler has recorded the cause with its author, the finding of a new diagnosis stands in.
  await eventually(page, page.getByRole('region', { name: 'Incidents' }), /Likely cause: ConfigMap.*admin@/);
  // Requests fail at random in both clusters, so either can be the more troubled one.
  await expect(incidents).toHaveCount(2);
  for (const hasText of [
    /checkout fails [\d.]+%.*checkout-config.*admin@shop.example.*\d alerts?.*eu-west/,
    /postgresql.*us-east/,
  ])
    await expect(incidents.filter({ hasText })).toBeVisible();
  await expect(page.getByRole('group', { name: 'Unhealthy workloads' })).toContainText(/[1-9] of 16/);
  await expect(page.getByRole('table', { name: 'Unhealthy workloads' })).toBeHidden();
  const changes = page.getByRole('list', { name: 'Changes' });
  await expect(changes).toContainText(/checkout-config.*shipping-config/);

  await page.getByRole('table', { name: 'Clusters' }).getByRole('link', { name: 'us-east' }).click();
  await expect(changes.getByRole('listitem')).toHaveText([/frontend/, /shipping-config/]);
  await expect(incidents).toHaveText([/postgresql/]);
  await page.goBack();
  await expect(page.getByRole('link', { name: 'to checkout fail' }).first()).toBeVisible();
});

test('a diagnosis that fails says so, and the unhealthy workloads are listed', async ({ page, demo }) => {
  await page.route('**/api/v1/diagnosis?*', (route) =>
    route.fulfill({ status: 503, json: { error: 'no querier' } }),
  );
  await page.goto(demo.at('/'));
  await expect(page.getByRole('region', { name: 'Incidents' })).toContainText('no querier');
  await eventually(page, page.getByRole('group', { name: 'Incidents' }), /\d\+.*The diagnosis failed/);
  const unhealthy = page.getByRole('table', { name: 'Unhealthy workloads' });
  await expect(unhealthy.getByRole('row', { name: 'checkout' })).toContainText(
    /Critical.*eu-west.*ServiceErrors/,
  );
});

test('a slow diagnosis hides nothing, and a failed one shows without Kubernetes', async ({
  page,
  demo,
  empty,
}) => {
  await page.route('**/api/v1/diagnosis?*max_age=*', () => undefined);
  await page.goto(demo.at('/'));
  await expect(page.getByRole('table', { name: 'Unhealthy workloads' })).toContainText('checkout');
  await page.route('**/api/v1/diagnosis?*', (route) =>
    route.fulfill({ status: 503, json: { error: 'no querier' } }),
  );
  await page.goto(empty.at('/'));
  await expect(page.getByRole('region', { name: 'Incidents' })).toContainText('no querier');
});

test('a range that ends in the future shows the present, and a past one says so', async ({ page, demo }) => {
  const incidents = page.getByRole('region', { name: 'Incidents' });
  await page.goto(demo.at('/', { to: 'now+6h' }));
  await expect(incidents).toContainText('checkout');
  await page.goto(demo.at('/', { from: 'now-2d', to: 'now-1d' }));
  await page.getByRole('button', { name: 'Show the present' }).click();
  await expect(incidents).toContainText('checkout');
});

test('without Kubernetes it shows this host, until a cluster reports', async ({ page, start }) => {
  const server = await start({ flags: ['--agent.host-metrics=true', '--agent.host-interval=1s'] });
  const rates = server.at('/api/v1/query', { query: 'rate(node_cpu_seconds_total[1m] offset 2s)' });
  await expect.poll(async () => (await page.request.get(rates)).text()).toContain('idle');
  await page.goto(server.at('/', { from: 'now-2m' }));
  await expect(page.getByRole('group', { name: 'CPU used' })).toContainText(/\d%/);
  for (const name of ['CPU', 'Memory', 'Load', 'Disk space used'])
    await expect(page.getByRole('figure', { name, exact: true })).toBeVisible();
  await expect(page.getByText('--agent.kubeconfig')).toBeVisible();

  const node = { cluster: MARKUP, node: MARKUP };
  await server.pushMetrics([
    gauge('kube_node_info', node),
    gauge('kube_node_status_condition', { ...node, condition: 'Ready', status: 'true' }, 0),
  ]);
  const alert = {
    labels: { alertname: MARKUP, ...node },
    annotations: { summary: MARKUP, likely_cause: MARKUP },
  };
  await server.post('/alertmanager/api/v2/alerts', [alert]);
  await page.reload();
  // This host is listed too if its disk is nearly full.
  const row = page.getByRole('table', { name: 'Unhealthy nodes' }).getByRole('row', { name: MARKUP });
  await expect(row.getByRole('cell')).toHaveText(['Critical', MARKUP, MARKUP, 'Not ready']);
  await row.getByRole('link').click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(MARKUP);
  await page.goto(server.at('/'));
  const incident = page.getByRole('region', { name: 'Incidents' }).getByRole('listitem').first();
  await eventually(page, page.getByRole('region', { name: 'Incidents' }), `Likely cause: ${MARKUP}`);
  await incident.getByRole('link', { name: MARKUP }).click();
  await page.getByRole('link', { name: 'Changes around that time' }).click();
  expect(param(page, 'workload')).toBe(`node/${MARKUP}`);
  await expect(page.getByRole('navigation', { name: 'Evidence' })).toContainText(
    /No spans.*No lines.*No profiles/,
  );
});

test('a host that has only begun to report has its true CPU use', async ({ page, server }) => {
  await server.pushMetrics([
    gauge('node_memory_MemTotal_bytes', { instance: 'new-host' }),
    gauge('node_memory_MemAvailable_bytes', { instance: 'new-host' }),
    ...Object.entries({ idle: 9, user: 1 }).map(([mode, seconds]) => ({
      name: 'node_cpu_seconds_total',
      labels: { instance: 'new-host', cpu: '0', mode },
      samples: samples(2, (i) => 1000 + i * seconds, 10_000),
    })),
  ]);
  await page.goto(server.at('/ui/nodes'));
  await expect(page.getByRole('row', { name: 'new-host' })).toContainText('10%');
});

test('each empty view shows the configuration that would fill it', async ({ page, empty }) => {
  for (const [path, config] of Object.entries({
    '/': '--agent.host-metrics=true',
    '/ui/nodes': 'sextant-agent --agent.url',
    '/ui/fleet': '--agent.kubeconfig',
    '/ui/workloads': '--agent.kubeconfig',
    '/ui/changes': '--agent.kubeconfig',
    '/ui/map': 'ebpf.tracing=true',
    '/ui/workloads?name=absent&tab=profile': 'ebpf.profiling=true',
  })) {
    await page.goto(empty.url + path);
    await expect(page.getByText(config)).toBeVisible();
  }
});

test('a failed query is an error, and not a healthy cluster', async ({ page, demo }) => {
  await page.route(/api\/v1\/(query$|workloads\?)/, (route) =>
    route.fulfill({ status: 503, json: { error: 'no querier' } }),
  );
  await page.goto(demo.at('/', { cluster: 'eu-west' }));
  await expect(page.getByRole('region', { name: 'Unhealthy workloads' }).getByRole('alert')).toContainText(
    'no querier',
  );
  await expect(page.getByRole('group', { name: 'Unhealthy nodes' })).toContainText('–');
  await expect(page.getByRole('link', { name: 'to checkout fail' }).first()).toBeVisible();
});
