// A workload's endpoints, errors and releases.

import { MINUTE, SECOND } from '../src/lib/time';
import type { DatedGroup, Release } from '../src/views/workloads/history';
import {
  attributes,
  eventually,
  expect,
  MARKUP,
  param,
  samples,
  test,
  type Server,
  type TestSpan,
} from './harness';
import { inEachLook } from './harness/looks';
import { gauge } from './objects';

const CHECKOUT = { cluster: 'eu-west', namespace: 'shop', name: 'checkout' };
const hex = (number: number, digits: number): string => (number + 1).toString(16).padStart(digits, '0');

const exception = (type: string, message: string, stack: string) => ({
  events: [
    {
      name: 'exception',
      attributes: attributes({
        'exception.type': type,
        'exception.message': message,
        'exception.stacktrace': stack,
      }),
    },
    { name: 'retry' },
  ],
});

test('list kinds of errors and slow endpoints', async ({ page, demo }) => {
  test.slow();
  await page.goto(demo.at('/ui/workloads', { ...CHECKOUT, name: 'frontend', tab: 'endpoints' }));
  const slowest = page.getByRole('table', { name: 'Endpoints' }).getByRole('link').first();
  await expect(slowest).toHaveText('POST /checkout');
  await slowest.click();
  await expect(page.locator('tbody tr').first()).toContainText('POST /checkout');

  await page.goto(demo.at('/ui/workloads', CHECKOUT));
  await page.getByRole('tab', { name: 'Errors' }).click();
  const kinds = page.getByRole('table', { name: 'Kinds of errors' }).locator('tbody tr');
  const chosen = page.getByRole('region', { name: 'Chosen error' });
  await expect(kinds.first()).toContainText(/db.PoolTimeoutError.*checkout:\S+ \(restart\)\d\d?(\.\d+)?%$/);
  // The errors began within the time range.
  await expect(kinds.first().getByRole('img')).toHaveAccessibleName(/^Counts over time: 0, .*[1-9]\d*$/);
  await expect(kinds.filter({ hasText: /pool exhausted.*Log line/ })).toHaveCount(1);
  await kinds.filter({ hasText: 'Failed span' }).click();
  await expect(chosen).toContainText('Older than any release');
  await kinds.first().click();
  await expect(chosen).toContainText(/about \d\d?(\.\d+)?% of the 30-day error budget/);
  await inEachLook(page, () => expect(chosen.getByText('db/pool.go:88')).toBeVisible());
  await chosen.getByRole('link', { name: 'Open the trace' }).click();
  await expect(page.getByText('db.pool.acquire').first()).toBeVisible();
});

test('compare two releases of the demo', async ({ page, demo }) => {
  test.slow();
  await page.goto(demo.at('/ui/workloads', { ...CHECKOUT, tab: 'releases' }));
  await expect(page.getByRole('region', { name: 'What changed' })).toContainText(
    /This release is the likely cause.*ErrorsHigher due to this release.*LatencyHigher.*restartedAt/,
  );
  // Over 80% of the stored spans have failed.
  await expect(page.getByRole('table', { name: 'Before and after' })).toContainText(/Failed[\d.]+%[2-5]\d/);
  await expect(page.getByRole('table', { name: 'Functions that grew' })).toContainText('compileRules');
  await expect(page.getByRole('region', { name: 'New kinds of errors' })).toContainText(
    'db.PoolTimeoutError',
  );
  await inEachLook(page, () =>
    expect(page.getByRole('row', { name: /CPU per request \d+.* \d+/ })).toBeVisible(),
  );
  // A database slowed it down later.
  await page.goto(
    demo.at('/ui/workloads', { ...CHECKOUT, cluster: 'us-east', name: 'frontend', tab: 'releases' }),
  );
  await expect(page.getByRole('region', { name: 'What changed' })).toContainText(
    /not the likely cause: that is \w+ postgresql.*Higher for another reason/,
  );
  await expect(page.getByText(/Higher (in new pods|due to this release)/)).toHaveCount(0);
});

/** A StatefulSet whose pod 1 is replaced after 10 minutes, and pod 0 after 15. */
async function pushRollout(server: Server, cluster: string, begin: number): Promise<void> {
  const version = (kind: string, name: string, minute: number, revision: string, more: object = {}) => {
    const [time, uid] = [begin + minute * MINUTE, kind === 'Pod' ? name + revision : name];
    const metadata = {
      name,
      creationTimestamp: new Date(time),
      labels: { 'controller-revision-hash': revision },
    };
    const spec = { template: { spec: { containers: [{ name: 'app', image: `ledger:${revision}` }] } } };
    const id = { api_version: 'apps/v1', kind, namespace: 'books', name, uid };
    const object = JSON.stringify({ kind, metadata, spec });
    return {
      id,
      action: 'created',
      resource_version: `${minute + 9}`,
      time: time * 1e6,
      workload: 'ledger',
      object,
      ...more,
    };
  };
  const diff = [
    { path: 'spec.template.spec.containers[name=app].image', old: 'ledger:v1', new: 'ledger:v2' },
  ];
  const versions = [
    version('StatefulSet', 'ledger', -1, 'v1'),
    ...[0, 1].map((pod) => version('Pod', `ledger-${pod}`, -1, 'v1')),
    version('StatefulSet', 'ledger', 10, 'v2', { action: 'updated', diff }),
    ...[1, 0].map((pod) => version('Pod', `ledger-${pod}`, 15 - 5 * pod, 'v2')),
  ];
  await server.post('/api/v1/kubernetes/upload', { cluster, versions });
}

/** Each of its pods serves a request every 3 seconds. */
function rolloutSpans(cluster: string, begin: number): TestSpan[] {
  return Array.from({ length: 800 }, (_, i): TestSpan => {
    const [pod, tick] = [i % 2, Math.floor(i / 2)];
    const isNew = tick >= 300 - 100 * pod;
    const type = isNew && tick % 4 === 0 ? MARKUP : i === 500 ? 'OldError' : '';
    const resource = {
      'k8s.cluster.name': cluster,
      'k8s.namespace.name': 'books',
      'k8s.pod.name': `ledger-${pod}`,
    };
    const times = { start: begin + (3 * tick + 1) * SECOND, durationMs: isNew ? 300 : 100 };
    const outcome = type ? { error: true, ...exception(type, `entry ${i}`, '') } : {};
    return {
      traceId: hex(0x5e0000 + i, 32),
      spanId: hex(i, 16),
      service: 'ledger',
      name: 'POST /entry',
      resource,
      ...times,
      ...outcome,
    };
  });
}

test('compare two releases whose pods run side by side and reuse their names', async ({ page, server }) => {
  const begin = Date.now() - 25 * MINUTE;
  await pushRollout(server, 'rollout', begin);
  await server.pushSpans(rolloutSpans('rollout', begin));
  const subject = { cluster: 'rollout', namespace: 'books', name: 'ledger' };
  await page.goto(server.at('/ui/workloads', { ...subject, tab: 'errors', trace: hex(0x5e0000 + 401, 6) }));
  const kinds = page.getByRole('table', { name: /kinds of errors/i }).locator('tbody tr');
  const row = kinds.and(page.locator('[aria-current=true]'));
  await expect(row.getByRole('cell')).toContainText([`${MARKUP}: entry <_>`, /^75$/, /^ledger:v2$/]);
  // It came after the second release, but in a pod of the first.
  await expect(kinds.filter({ hasText: 'OldError' })).toContainText('ledger:v1');
  await page.getByRole('region', { name: 'Chosen error' }).getByRole('link', { name: 'ledger:v2' }).click();
  const cells = (name: string) => page.getByRole('table', { name }).locator('td.number');
  await expect(cells('While both ran')).toHaveText([
    '100',
    '100',
    '1%',
    '25%',
    '100 ms',
    '300 ms',
    '100 ms',
    '300 ms',
  ]);
  await expect(cells('Before and after')).toContainText(['400', '300', '0%', '25%']);
  await expect(
    page.getByRole('region', { name: 'What changed' }).getByText('Higher in new pods'),
  ).toHaveCount(2);
  await expect(kinds).toHaveCount(1);
});

test('a release has the true figures although a sampler prefers failures', async ({ server }) => {
  const begin = Math.floor(Date.now() / MINUTE - 25) * MINUTE;
  const get = async <T>(route: string, params: Record<string, string>) => {
    const response = await fetch(server.at(`/api/v1/${route}`, { workload: 'ledger', ...params }));
    return (await response.json()) as { data: T; warnings?: string[] };
  };
  // One sampler states that it keeps a quarter of the successes. Before the other, the Collector has counted all requests.
  for (const [cluster, traceState] of Object.entries({ stated: 'ot=th:c', counted: '' })) {
    const all = rolloutSpans(cluster, begin).map((span) => ({
      ...span,
      traceId: cluster.length + span.traceId.slice(1),
    }));
    const successes = all.filter(({ error }) => !error).toSorted((a, b) => a.durationMs - b.durationMs);
    const kept = successes.filter((_, i) => i % 4 === 0).map((span) => ({ ...span, traceState }));
    await pushRollout(server, cluster, begin);
    await server.pushSpans([...all.filter(({ error }) => error), ...kept]);
    const place = { k8s_cluster_name: cluster, k8s_namespace_name: 'books', service_name: 'ledger' };
    const bucket = (status: string, le: string) => {
      const own = all.filter(
        (span) => !span.error === (status === 'UNSET') && !(span.durationMs > Number(le)),
      );
      const times = Array.from({ length: 90 }, (_, i) => begin + 15 * SECOND * i);
      return {
        name: 'traces_span_metrics_duration_milliseconds_bucket',
        labels: {
          ...place,
          span_name: 'POST /entry',
          span_kind: 'SPAN_KIND_SERVER',
          status_code: `STATUS_CODE_${status}`,
          le,
        },
        samples: times.map((time): [number, number] => [
          time,
          own.filter(({ start }) => start < time).length,
        ]),
      };
    };
    if (!traceState)
      await server.pushMetrics(['200', '+Inf'].flatMap((le) => [bucket('UNSET', le), bucket('ERROR', le)]));
    const release = (await get<Release[]>('releases', { cluster })).data[0]?.time ?? '';
    const report = await get<{ endpoints: unknown[] }>('releases', { cluster, release });
    expect(report.data.endpoints[0], cluster).toMatchObject({
      before: { requests: expect.closeTo(400, -1.3), failed: 0 },
      new: { requests: expect.closeTo(300, -1.3), failed: 75 },
    });
  }
  // Both clusters have a pod of each name.
  expect((await get('errors', {})).warnings).toEqual([expect.stringContaining('choose a cluster')]);
});

test('errors are grouped by their application frames or their message', async ({ server }) => {
  // `n` changes lines, ids and library frames, and `f` is the application's function.
  const stacks: ((f: string, n: number) => string)[] = [
    (f, n) =>
      `E: ${n}\n\tat java.base/java.util.M.g${n}(M.java:1)\n\tat shop.Cart.lambda$${f}$${n}(Cart.java:${n})`,
    (f, n) =>
      `Traceback (most recent call last):\n  File "/app/cart.py", line ${n}, in ${f}\n    a()\n  File "/v/site-packages/a.py", line 1, in g${n}\nE`,
    (f, n) =>
      `E\n    at g${n} (/app/node_modules/a.js:1:2)\n    at async ${f} (/app/cart.js:${n}:7)\n    at /app/main.js:${n}:1`,
    (f, n) => `goroutine ${n} [running]:\nshop.(*Cart).${f}(0xc00${n}, {0x1})\n\t/src/cart.go:${n} +0x1d`,
    (f, n) => `E\r\n   at System.Linq.G${n}()\r\n   at Shop.Cart.${f}(Int32 id) in C:\\Cart.cs:line ${n}`,
    (f, n) =>
      `E${'\n\tat org.apache.Filter.next(Filter.java:1)'.repeat(700)}\nCaused by: F\n\tat shop.Bank.${f}(Bank.java:${10 ** n})`,
    (f, n) => `/app/cart.rb:${n}:in '${f}': no (E)\n\tfrom /gems/rack/a.rb:1:in 'g${n}'`,
  ];
  const users = ['ann', 'bob', 'eve'];
  const thrown = stacks.flatMap((stack) =>
    ['add', 'pay'].flatMap((f) => users.map((user, n) => exception('E', user, stack(f, n)))),
  );
  const start = Date.now() - MINUTE;
  const spans = thrown.flatMap((events, i): TestSpan[] => {
    // The request's span records the exception of its child again.
    const span = {
      traceId: hex(0x6e0000 + i, 32),
      service: 'thrower',
      name: 'GET /',
      start,
      durationMs: 1,
      error: true,
      ...events,
    };
    return [
      { ...span, spanId: hex(1, 16) },
      { ...span, spanId: hex(2, 16), parentSpanId: hex(1, 16), kind: 1 },
    ];
  });
  await server.pushSpans(spans);
  const lines = users.flatMap((user, n) => [
    JSON.stringify({
      user,
      padding: 'x'.repeat(900 * n),
      level: 'error',
      msg: 'cannot pay',
      error: `card ${n} expired`,
    }),
    `level=error user=${user} msg="cannot ship order ${n}"`,
    `level=info msg="done" errors=0 user=${user}`,
    `ERROR deadlock in process ${n}`,
  ]);
  await server.pushLogs(
    { service_name: 'thrower' },
    lines.map((line, i) => [start + i, line]),
  );
  const get = (params: Record<string, string>) =>
    fetch(server.at('/api/v1/errors', { workload: 'thrower', ...params }));
  const { data } = (await (await get({ line: 'ERROR deadlock in process 77' })).json()) as {
    data: { groups: DatedGroup[] };
  };
  expect(
    data.groups.map((one) => [one.signature.title, one.count, one.failed_requests, one.matches]),
  ).toEqual([
    ['ERROR deadlock in process <_>', 3, 0, true],
    ...Array.from({ length: 2 * stacks.length }, () => ['E', 3, 3, false]),
    ['cannot pay: card <_> expired', 3, 0, false],
    ['cannot ship order <_>', 3, 0, false],
  ]);
  expect(Date.parse(data.groups[0]?.first ?? '')).toBe(start + 3);
  expect(await (await get({ cluster: MARKUP, service: MARKUP })).json()).toEqual({
    status: 'success',
    data: { groups: [], failed_requests: 0 },
  });
  for (const [name, value] of Object.entries({ workload: '', pods: '(', start: '0', limit: '1' })) {
    const response = await get({ [name]: value });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(name)]);
  }
});

test('the demo’s budget went to its incident, also if the stored cause is hidden', async ({ page, demo }) => {
  test.slow();
  // As for a scoped user.
  await page.route(/api\/v1\/(sql|alerts)$/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({
      response,
      body: (await response.text()).replace(/"(likely_cause|cause_object)":/g, '"hidden":'),
    });
  });
  await page.goto(demo.at('/ui/workloads', { ...CHECKOUT, tab: 'objectives' }));
  await eventually(
    page,
    page.getByRole('region', { name: 'availability: 99.9%' }),
    'ConfigMap shop/checkout-config in eu-west',
  );
});

test('a database that causes an incident shows it, with the requests of its callers', async ({
  page,
  demo,
}) => {
  test.slow();
  await page.goto(demo.at('/ui/workloads', { ...CHECKOUT, cluster: 'us-east', name: 'postgresql' }));
  await expect(page.getByRole('region', { name: 'Incidents' })).toContainText('postgresql', {
    timeout: 60_000,
  });
  await eventually(page, page.getByRole('group', { name: 'Summary' }), /^Critical/);
  await expect(page.getByRole('figure', { name: 'Latency' })).toBeVisible();
  await expect(page.getByRole('table', { name: 'Callers' })).toContainText(/catalog.*\/s.*\d m?s/);
});

test('a pod’s name finds its workload, whose charts keep their labels in Explore', async ({ page, demo }) => {
  const labelsOf = async (query: string) => {
    const response = await fetch(demo.at('/api/v1/query', { query }));
    return ((await response.json()) as { data: { result: { metric: Record<string, string> }[] } }).data
      .result[0]?.metric;
  };
  const pod = (await labelsOf('kube_pod_info{cluster="eu-west", pod=~"checkout.*"}'))?.pod ?? '';
  await page.goto(demo.at('/ui/workloads', { search: pod }));
  const found = page.getByRole('table', { name: 'Workloads' }).getByRole('link');
  await expect(found).toHaveText(['checkout']);
  await found.click();
  await expect(page.getByRole('button', { name: 'p95 of failures' })).toBeVisible();
  await page.getByRole('link', { name: 'Explore Errors' }).click();
  expect(await labelsOf(param(page, 'query') ?? '')).toEqual({
    cluster: 'eu-west',
    namespace: 'shop',
    service: 'checkout',
    workload: 'checkout',
  });
});

test('right-sizing compares requests with the busiest pod, and ignores a short peak of CPU', async ({
  page,
  server,
}) => {
  const series = [1, 2].flatMap((load) => {
    const pod = { cluster: 'sizing', namespace: 'sized', pod: `web-${load}` };
    const labels = { ...pod, container: 'app' };
    return [
      gauge('sextant:pod_workload:info', { ...pod, workload: 'web' }),
      gauge('kube_pod_container_resource_requests', { ...labels, resource: 'cpu' }, 2),
      gauge('kube_pod_container_resource_requests', { ...labels, resource: 'memory' }, 500 << 20),
      {
        name: 'container_cpu_usage_seconds_total',
        labels,
        samples: samples(300, (i) => 15 * load * i + (i > 99 ? 600 : 0), MINUTE),
      },
      {
        name: 'container_memory_working_set_bytes',
        labels,
        samples: samples(300, (i) => (i === 9 ? 100 * load : 10) << 20, MINUTE),
      },
    ];
  });
  await server.pushMetrics(series);
  await page.goto(server.at('/ui/dashboards/builtin-right-sizing', { 'var-cluster': 'sizing' }));
  await expect(page.locator('td.number')).toHaveText([
    ...['2', '0.5', '1.5', '2', '3', /^[45](\.\d+)? ?h/],
    ...['500 MiB', '230 MiB', '270 MiB', '2', '540 MiB', /^[45](\.\d+)? ?h/],
  ]);
});
