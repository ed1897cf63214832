// Every view says the same about a workload, whoever sends its telemetry.

import type { Page } from '@playwright/test';
import { attributes, eventually, expect, nanos, param, settled, test, type TestSpan } from './harness';
import { inEachLook } from './harness/looks';
import { gauge } from './objects';
import { failuresUntil, pushIncident, requestsUntil, STORY } from './senders';

const FIRST_SCREEN_REQUESTS_MAX = 10;

const rowsOf = (page: Page, name: string) =>
  page.getByRole('table', { name, exact: true }).locator('tbody tr');
const region = (page: Page, name: string) => page.getByRole('region', { name, exact: true });
const summary = (page: Page) => page.getByRole('group', { name: 'Summary' });
const open = (page: Page, name: string) => page.getByRole('tab', { name, exact: true }).click();

/** Opens a page, and expects few requests for anything but the UI's own files. */
async function openCounting(page: Page, url: string): Promise<void> {
  await page.goto('about:blank');
  const requests: string[] = [];
  page.on('request', (request) => {
    const { pathname } = new URL(request.url());
    if (!pathname.startsWith('/ui/')) requests.push(pathname);
  });
  await page.goto(url);
  await settled(page);
  expect(requests).toContain('/api/v1/workload');
  expect(requests.length, requests.join(' ')).toBeLessThanOrEqual(FIRST_SCREEN_REQUESTS_MAX);
}

const CONVENTIONS = [
  { name: 'istio', latency: 'p95 240 ms', endpoints: [/^All requests240 ms20%18k/] },
  {
    name: 'micrometer',
    latency: 'mean 120 ms',
    endpoints: [/^\/cartmean 120 ms0%9k/, /^\/paymean 120 ms40%9k/],
  },
] as const;

for (const { name, latency, endpoints } of CONVENTIONS) {
  test(`an incident in ${name}'s metrics has its true figures in every view`, async ({ page, start }) => {
    test.slow();
    const server = await start();
    const { cluster, namespace, timeOf } = await pushIncident(server, name);
    // The incident fills the second half of this range.
    const [first, last] = [2 * STORY.failing - STORY.recovered, STORY.recovered];
    expect(failuresUntil(last) / (requestsUntil(last) - requestsUntil(first))).toBe(0.2);
    const shown = { cluster, namespace, from: timeOf(first), to: timeOf(last) };
    const health = /Degraded.*40% errors in the last 5m/;

    await page.goto(server.at('/ui/workloads', shown));
    await expect(rowsOf(page, 'Workloads')).toHaveText([health, /^Healthyweb/]);
    await expect(rowsOf(page, 'Workloads').first()).toContainText(`2/210/s20%${latency.replace('p95 ', '')}`);
    await expect(page.getByText(/p95 cover the 30m until/)).toBeVisible();

    await openCounting(page, server.at('/ui/workloads', { ...shown, name: 'orders' }));
    await expect(summary(page)).toContainText(health);
    for (const [title, figure] of Object.entries({ Requests: '10/s', Errors: '20%', Latency: latency })) {
      await expect(region(page, title)).toContainText(`${title}${figure} in the 30m until`);
      await expect(page.getByRole('figure', { name: title, exact: true })).toBeVisible();
    }
    // No rule ran at that time.
    const plot = region(page, 'Errors').locator('.u-over');
    await plot.hover({ position: { x: 0.9 * ((await plot.boundingBox())?.width ?? 0), y: 40 } });
    await expect(page.locator('.tooltip')).toContainText(/Failed\s*40%/);

    await open(page, 'Endpoints');
    await page.getByRole('button', { name: 'Endpoint', exact: true }).click();
    await expect(rowsOf(page, 'Endpoints')).toHaveText([...endpoints]);

    await open(page, 'Releases');
    await expect(rowsOf(page, 'Requests before and after')).toHaveText([
      /^Before 30m10\/s0%/,
      /^After 15m10\/s40%/,
    ]);

    await page.getByRole('main').getByRole('link', { name: 'Service map' }).click();
    await expect(page.getByRole('button', { name: 'orders' })).toContainText('20% errors');
    await expect(page.getByTitle('Calls from web to orders')).toHaveText(`10/s · ${latency}20% errors`);
    const figures = page.getByRole('list', { name: 'Workloads' });
    await expect(figures).toContainText(`10/s · errors 20% · ${latency}`);
    await expect(figures).toContainText(health);
    await expect(page.getByText(/Figures cover the 30m until/)).toBeVisible();

    await page.goto(server.at('/ui/workloads', { cluster, namespace, name: 'orders', tab: 'objectives' }));
    const achieved = page
      .getByRole('region', { name: 'availability' })
      .getByRole('group', { name: 'Achieved' });
    const truth = 100 * (1 - failuresUntil(STORY.ended) / requestsUntil(STORY.ended));
    await expect(async () => {
      await eventually(page, achieved, '%');
      expect(Number(/([\d.]+)%/.exec(await achieved.innerText())?.[1])).toBeCloseTo(truth, 0);
    }).toPass({ timeout: 150_000 });
  });
}

test('a first screen takes few requests, and on a phone it has room for content', async ({ page, demo }) => {
  test.slow();
  await openCounting(page, demo.at('/ui/workloads', { cluster: 'us-east', name: 'postgresql' }));
  await openCounting(page, demo.at('/ui/workloads', { cluster: 'eu-west', name: 'checkout' }));
  await expect(page.getByRole('figure')).toHaveCount(8);

  const height = 844;
  await page.setViewportSize({ width: 390, height });
  const alert = region(page, 'Firing alerts')
    .getByRole('link', { name: /^Service/ })
    .first();
  await expect(alert).toBeHidden();
  const tabs = await page.getByRole('tablist', { name: 'Signals' }).boundingBox();
  expect((tabs?.y ?? NaN) + (tabs?.height ?? NaN)).toBeLessThan(height / 3);
  await page.getByRole('button', { name: 'Show', exact: true }).click();
  await expect(alert).toBeVisible();
  await page.goto(`${page.url()}&tab=yaml`);
  await expect(page.getByRole('tab', { name: 'YAML' }).first()).toBeInViewport();
});

test('a rule from the chart of errors is short, and its threshold is in percent', async ({ page, demo }) => {
  await page.goto(demo.at('/ui/workloads', { cluster: 'eu-west', name: 'checkout' }));
  const direct = await page.getByRole('link', { name: 'Create rule on Errors' }).getAttribute('href');
  await page.getByRole('link', { name: 'Explore Errors' }).click();
  await page.getByRole('link', { name: 'Create rule' }).click();
  const query = param(page, 'query') ?? '';
  expect(new URL(direct ?? '', demo.url).searchParams.get('query')).toBe(query);
  expect(query.length, query).toBeLessThan(160);
  // About 40% fail.
  for (const [threshold, alerts] of Object.entries({ 5: '1 alert now', 95: '0 alerts now' })) {
    await page.getByRole('textbox', { name: 'Threshold in percent' }).fill(threshold);
    await expect(region(page, 'Preview')).toContainText(alerts);
  }
});

test('the list, the page and the map give a database the same health', async ({ page, demo }) => {
  test.slow();
  const place = { cluster: 'us-east', namespace: 'shop' };
  await page.goto(demo.at('/ui/workloads', { ...place, search: 'postgresql' }));
  const row = rowsOf(page, 'Workloads').filter({ has: page.getByRole('link', { name: 'postgresql' }) });
  await eventually(page, row, /^Critical.*likely cause/);
  await row.getByRole('link').click();
  await expect(summary(page)).toContainText(/^Critical.*likely cause/);
  await page.getByRole('main').getByRole('link', { name: 'Service map' }).click();
  await expect(page.getByRole('list', { name: 'Workloads' })).toContainText(/^Critical.*likely cause/);
});

/** A ready Deployment with one pod. */
function deployment(place: { cluster: string; namespace: string }, name: string) {
  const labels = { ...place, pod: `${name}-5d78c9869d-x2k4p` };
  const series = [
    gauge('kube_pod_info', {
      ...labels,
      created_by_kind: 'ReplicaSet',
      created_by_name: `${name}-5d78c9869d`,
    }),
    gauge('kube_pod_status_phase', { ...labels, phase: 'Running' }),
    gauge('kube_pod_status_ready', { ...labels, condition: 'true' }),
  ];
  return { labels, series };
}

let spanCount = 0;

/** Ten requests that have just ended. */
function requests(service: string, resource: Record<string, string>, failures: number): TestSpan[] {
  return Array.from({ length: 10 }, (_, index) => {
    const id = (0xa9000000 + spanCount++).toString(16);
    const times = { start: Date.now() - 100, durationMs: 20 };
    const ids = { traceId: id.padEnd(32, '0'), spanId: id.padEnd(16, '0') };
    return { ...ids, ...times, service, name: 'GET /', resource, error: index < failures };
  });
}

/** Sends spans until their metrics show. */
async function sendUntil(page: Page, send: () => Promise<void>, check: () => Promise<void>): Promise<void> {
  await expect(async () => {
    await send();
    await page.getByRole('button', { name: 'Refresh', exact: true }).click();
    await settled(page);
    await check();
  }).toPass({ timeout: 200_000, intervals: [5000] });
}

test('lines that an SDK sends past the agent are in Logs, as they are in Errors', async ({
  page,
  server,
}) => {
  const place = { cluster: 'direct', namespace: 'shop' };
  const { labels, series } = deployment(place, 'mailer');
  await server.pushMetrics(series);
  const frames = ['\tat shop.Mailer.send(Mailer.java:17)', '\tat shop.error.Handler.run(Handler.java:4)'];
  const lines = [...[1, 2, 3].map((order) => `ERROR cannot mail order ${order}`), ...frames];
  const logRecords = lines.map((stringValue, index) => ({
    timeUnixNano: nanos(Date.now() - 20_000 + index),
    body: { stringValue },
  }));
  const resource = { attributes: attributes({ 'service.name': 'post', 'k8s.pod.name': labels.pod }) };
  await server.post('/v1/logs', { resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] });
  await page.goto(server.at('/ui/workloads', { ...place, name: 'mailer', tab: 'errors' }));
  // A stack frame on a line of its own is no kind of error.
  await expect(rowsOf(page, 'Kinds of errors')).toHaveText([/^ERROR cannot mail order <_>Log line3/]);
  await inEachLook(page, () =>
    expect(page.getByRole('img', { name: /^Counts over time: (0, )+3$/ })).toBeVisible(),
  );
  await open(page, 'Logs');
  await expect(page.getByRole('list', { name: 'Log lines' }).getByRole('listitem')).toHaveCount(lines.length);
});

test('a Deployment with another service name is one critical row', async ({ page, server }) => {
  test.slow();
  const place = { cluster: 'renamed', namespace: 'shop' };
  const { labels, series } = deployment(place, 'shop-api-server');
  const resource = {
    'k8s.cluster.name': 'renamed',
    'k8s.namespace.name': 'shop',
    'k8s.pod.name': labels.pod,
  };
  const alert = { ...place, alertname: 'ApiBroken', service: 'api', severity: 'critical' };
  await server.pushMetrics(series);
  await server.post('/alertmanager/api/v2/alerts', [{ labels: alert }]);
  await page.goto(server.at('/ui/workloads', place));
  await sendUntil(
    page,
    () => server.pushSpans(requests('api', resource, 5)),
    () =>
      expect(rowsOf(page, 'Workloads')).toHaveText([/^Criticalshop-api-server.*ApiBroken.*\/s50%/], {
        timeout: 500,
      }),
  );
  for (const name of ['shop-api-server', 'api']) {
    await page.goto(server.at('/ui/workloads', { ...place, name }));
    await expect(page.getByRole('heading', { level: 1 })).toHaveText('shop-api-server');
    await expect(summary(page)).toContainText(/^Critical.*serves as api.*ApiBroken/);
    await expect(region(page, 'Firing alerts')).toContainText('ApiBroken');
  }
  await page.getByRole('main').getByRole('link', { name: 'Service map' }).click();
  await expect(rowsOf(page, 'Services').filter({ hasText: 'api' })).toHaveText([/^shop-api-server.*50%$/]);
});

test('workloads whose containers have one name keep their own lines', async ({ page, server }) => {
  const place = { cluster: 'boutique', namespace: 'default' };
  const names = ['adservice', 'cartservice'];
  const now = Date.now();
  for (const [index, workload] of names.entries()) {
    const { labels, series } = deployment(place, workload);
    await server.pushMetrics(series);
    await server.pushLogs({ ...labels, container: 'server' }, [[now - index, `line ${index}`]]);
  }
  const lines = page.getByRole('list', { name: 'Log lines' }).getByRole('listitem');
  await page.goto(server.at('/ui/logs', { query: '{cluster="boutique"}' }));
  await expect(lines).toHaveText([/adservice.*line 0/, /cartservice.*line 1/]);
  await page.goto(server.at('/ui/workloads', place));
  await expect(rowsOf(page, 'Workloads').getByRole('link')).toHaveText(names);
  await page.getByRole('link', { name: 'cartservice' }).click();
  await open(page, 'Logs');
  await expect(lines).toHaveText([/line 1/]);
});

test('outside Kubernetes, each environment of a service has its own figures', async ({ page, server }) => {
  test.slow();
  const failures = { staging: 5, production: 0 };
  const spans = () =>
    Object.entries(failures).flatMap(([name, count]) =>
      requests('billing', { 'deployment.environment.name': name }, count),
    );
  await page.goto(server.at('/ui/workloads', { search: 'billing' }));
  const rows = rowsOf(page, 'Workloads');
  await sendUntil(
    page,
    () => server.pushSpans(spans()),
    () =>
      expect(rows).toHaveText(
        [/^(Degraded|Critical)billingstaging.*\/s50%/, /^Healthybillingproduction.*\/s0%/],
        {
          timeout: 500,
        },
      ),
  );
  await rows.last().getByRole('link').click();
  await expect(summary(page)).toContainText('HealthyService in production');
  await expect(region(page, 'Errors')).toContainText('Errors0% in');
  await open(page, 'Errors');
  await expect(region(page, 'Kinds of errors')).toContainText('No errors in this time range');
  await page.getByRole('main').getByRole('link', { name: 'Service map' }).click();
  await expect(rowsOf(page, 'Services').filter({ hasText: 'billing' })).toHaveText([
    'billing staging50%',
    'billing production0%',
  ]);
  // An old link names no environment.
  await page.goto(server.at('/ui/workloads', { name: 'billing' }));
  await expect(page.getByText('This page sums 2 workloads')).toBeVisible();
});
