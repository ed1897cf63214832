// Generated fleets against their seeded faults. Every request names its time, so that the data does not age.

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { pushFleet } from './fleet';
import { eventually, expect, samples, settled, test } from './harness';
import { BINARY } from './harness/server';

for (const size of [200, 1000]) {
  test(`see the incidents of ${size} clusters: one in the last comes first everywhere`, async ({
    page,
    start,
  }) => {
    test.slow();
    const server = await start({ flags: ['--ruler.builtin-rules=off'] });
    const { failing, stuck, silent, nodeDown, alerting, calm, at } = await pushFleet(server, size, size);
    const [range, time] = [{ from: at - 3_600_000, to: at }, new Date(at).toISOString()];
    await page.route('**/api/v1/diagnosis?*', (route) =>
      route.continue({ url: `${route.request().url()}&timeout=10m` }),
    );

    await page.goto(server.at('/', range));
    await settled(page);
    const incidents = page.getByRole('region', { name: 'Incidents' });
    // The history is written in the background.
    await eventually(page, incidents, 'Full');
    await expect(incidents.getByRole('listitem')).toHaveText([
      new RegExp(`checkout.*${failing}`),
      new RegExp(`image.*${stuck}`),
      new RegExp(`Full.*${alerting}`),
    ]);
    await expect(page.getByRole('group', { name: 'Incidents' })).toContainText(/3\+ 10 of \d+ clusters/);

    let requests = 0;
    page.on('request', (request) => (requests += Number(request.url().includes('/api/'))));
    await page.goto(server.at('/ui/fleet', range));
    await settled(page);
    const table = page.getByRole('table', { name: 'Clusters' });
    const cells = (rank: number) => table.locator(`[aria-rowindex="${rank + 2}"] td`);
    const [fresh, none] = [/^\d+m?s$/, ['–', '–', '–', '–']];
    const expected = [
      ['Incident', failing, 'failing requests', '1', '0', '2 of 2', '0.9.0, 1.0.0', fresh, fresh, ...none],
      [
        'Incident',
        stuck,
        'unready workloads, warning events',
        '1',
        '0',
        '2 of 2',
        '1.0.0',
        fresh,
        /^2m/,
        /^4m/,
        /^6m/,
        /^8m/,
        /^10m/,
      ],
      ['Silent', silent, 'no recent metrics', 'unchecked', '0', '–', '–', /^3h/, '–', ...none],
      ['Critical', nodeDown, 'unready nodes', '0', '0', '1 of 2', '1.0.0', fresh, '–', ...none],
      ['Degraded', alerting, 'alerts', '0', '1', '2 of 2', '1.0.0', fresh, '–', ...none],
    ];
    for (const [rank, row] of expected.entries()) await expect(cells(rank)).toHaveText(row);
    await expect(table).toHaveAttribute('aria-rowcount', String(size + 1));
    await expect(page.getByRole('alert')).toBeHidden();
    expect(requests).toBeLessThan(30);
    if (size > 200) return;

    const last = calm.at(-1) ?? '';
    await page.getByLabel('Find a cluster').fill(last);
    await expect(cells(0)).toContainText(['OK', last, 'unchecked']);
    await page.route('**/api/v1/sql', (route) =>
      route.fulfill({ status: 503, json: { error: 'no querier' } }),
    );
    await page.goto(server.at('/ui/fleet', { ...range, search: last }));
    await settled(page);
    await expect(page.getByRole('alert')).toContainText('Traces could not be read: no querier');
    await expect(cells(0)).toContainText(['Unknown', last, '2 of 2', '?', '?', '?', '?', '?']);

    const { stdout } = await promisify(execFile)(BINARY, ['diagnose', '--url', server.url, '--at', time]);
    expect(stdout).toMatch(new RegExp(`^1\\. .*\\n.*cluster ${failing}[^]*clusters were checked`));
    const params = { name: 'diagnose', arguments: { time, workload: 'checkout' } };
    const response = await page.request.post(server.at('/api/mcp'), {
      headers: { Accept: 'application/json, text/event-stream' },
      data: { jsonrpc: '2.0', id: 1, method: 'tools/call', params },
      timeout: 0,
    });
    const { result } = (await response.json()) as { result: { content: [{ text: string }] } };
    expect(JSON.parse(result.content[0].text)).toMatchObject({ results: [{ cluster: failing }] });
  });
}

test('each sign of trouble is found, and a new one outranks a lasting one', async ({ request, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off'] });
  const series = (name: string, labels: Record<string, string>, value: (minute: number) => number) => ({
    name,
    labels,
    samples: samples(71, value, 60_000),
  });
  const [always, lately] = [
    (minute: number) => 600 * minute,
    (minute: number) => 600 * Math.max(0, minute - 65),
  ];
  const of = (cluster: string) => ({
    cluster,
    namespace: 'shop',
    service: 'web',
    span_kind: 'SPAN_KIND_SERVER',
  });
  const edge = { client: 'web', server: 'db', server_cluster: 'e', server_namespace: 'shop' };
  const at = new Date(Date.now() + 10_000).toISOString();
  await server.pushMetrics([
    ...['a', 'b', 'c', 'd', 'e', 'f'].map((cluster) =>
      series('traces_spanmetrics_calls_total', of(cluster), always),
    ),
    series('traces_spanmetrics_calls_total', { ...of('b'), status_code: 'STATUS_CODE_ERROR' }, always),
    series('ALERTS', { ...of('b'), severity: 'critical' }, () => 1),
    series('traces_spanmetrics_latency_sum', of('c'), (minute) => minute + lately(minute)),
    series('kube_deployment_status_replicas_unavailable', of('d'), () => 1),
    series('traces_service_graph_request_total', edge, always),
    series('traces_service_graph_request_failed_total', edge, lately),
    series('traces_spanmetrics_calls_total', { ...of('f'), status_code: 'STATUS_CODE_ERROR' }, lately),
  ]);
  const url = server.at('/api/v1/diagnosis', { namespace: 'shop', at, timeout: '10m' });
  const clusters = Object.entries({
    f: ['failing requests'],
    e: ['failing calls'],
    b: ['failing requests', 'critical alerts'],
    c: ['slow requests'],
    d: ['unready workloads'],
    a: [],
  }).map(([name, signs]) => ({ name, signs, status: 'ok' }));
  expect(await (await request.get(url, { timeout: 0 })).json()).toMatchObject({ data: { clusters } });
});

test('a short range still shows incidents, stopped logs and posted alerts', async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off'] });
  const { failing, calm, at } = await pushFleet(server, 7, 7);
  const [stopped = '', posted = ''] = calm;
  await server.pushLogs({ cluster: stopped }, [[at - 1_200_000, 'the last line']]);
  await server.post('/alertmanager/api/v2/alerts', [{ labels: { cluster: posted, alertname: 'Posted' } }]);
  await page.route('**/api/v1/diagnosis?*', (route) =>
    route.continue({ url: `${route.request().url()}&timeout=10m` }),
  );
  await page.goto(server.at('/ui/fleet', { from: at - 300_000, to: at }));
  await settled(page);
  await expect(page.getByRole('row', { name: failing })).toContainText('Incident');
  await expect(page.getByRole('row', { name: stopped })).toContainText(/Degraded.*no recent logs/);
  await expect(page.getByRole('row', { name: posted })).toContainText(/Degraded.*alerts/);
  await expect(page.getByRole('alert')).toBeHidden();
});

test("an alert with an exporter's cluster belongs to its Kubernetes cluster", async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off'] });
  const [origin = ''] = (await pushFleet(server, 7, 7)).calm;
  const labels = {
    alertname: 'ShardsLost',
    cluster: 'search',
    sextant_cluster: origin,
    namespace: 'shop',
    workload: 'web',
  };
  await server.post('/alertmanager/api/v2/alerts', [{ labels }]);
  await page.goto(server.at('/ui/', { cluster: origin }));
  const incidents = page.getByRole('region', { name: 'Incidents' });
  await eventually(page, incidents, 'ShardsLost');
  await incidents.getByRole('link', { name: 'ShardsLost' }).click();
  await expect(page.getByRole('link', { name: 'Changes around that time' })).toHaveAttribute(
    'href',
    new RegExp(`cluster=${origin}`),
  );
});

test('a storm hides neither the events nor the alert history of others', async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off'] });
  for (const [cluster, namespace, reason, length] of [
    ['b', 'noisy', 'Elsewhere', 1],
    ['a', 'quiet', 'Neighbour', 1],
    ['a', 'noisy', 'Storm', 2010],
  ] as const) {
    const [names, time] = [Array.from({ length }, (_, i) => `${reason}-${i}`), (Date.now() - 60_000) * 1e6];
    const events = names.map((name) => ({
      id: { api_version: 'v1', kind: 'Pod', namespace, name, uid: name },
      time,
      first_time: time,
      event_uid: name,
      type: 'Warning',
      reason,
      count: 1,
    }));
    await server.post('/api/v1/kubernetes/upload', { cluster, events });
    await server.post(
      '/alertmanager/api/v2/alerts',
      names.map((pod) => ({ labels: { alertname: reason, cluster, namespace, pod } })),
    );
  }
  for (const url of [server.at('/ui/changes'), server.at('/ui/alerts', { tab: 'history' })]) {
    const fair = page.waitForResponse((response) =>
      Boolean(response.request().postData()?.includes('row_number')),
    );
    // The history is written in the background.
    await expect(async () => {
      await page.goto(url);
      await settled(page);
      expect(await page.getByText(/of each cluster and namespace/).count()).toBeGreaterThan(0);
    }).toPass();
    expect(await (await fair).text()).toMatch(/^(?=.*Elsewhere)(?=.*Neighbour)/s);
  }
});

test('a list that is cut keeps the last cluster and namespace', async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off'] });
  const storm = Array.from({ length: 30 }, (_, i) => ({ cluster: 'a', namespace: 'a', pod: `storm-${i}` }));
  const all = [
    ...storm,
    { cluster: 'a', namespace: 'z', pod: 'neighbour' },
    { cluster: 'z', namespace: 'a', pod: 'elsewhere' },
  ];
  await server.post(
    '/alertmanager/api/v2/alerts',
    all.map((labels, i) => ({
      labels: { alertname: 'Down', ...labels },
      startsAt: new Date(Date.now() - 60_000 - i * 1000),
    })),
  );
  await page.goto(server.at('/ui/alerts'));
  const rows = page.getByRole('region', { name: 'Down' }).getByRole('listitem');
  await expect(page.getByRole('button', { name: 'Show more of 32 alerts' })).toBeVisible();
  await expect(rows.filter({ hasText: /neighbour|elsewhere/ })).toHaveCount(2);
});
