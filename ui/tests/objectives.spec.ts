// Error budgets against the counts of a generator. All its traffic precedes the rules, so they must backfill it.

import { createHash } from 'node:crypto';
import { MINUTE } from '../src/lib/time';
import { eventually, expect, test } from './harness';
import { gauge } from './objects';

const MINUTES = 30 * 60;
const INCIDENT = MINUTES - 200;
const PLACE = { cluster: 'eu', namespace: 'shop' };
const [TEAM, ADMIN] = ['token-of-the-shop-team-01', 'token-of-the-admin-000001'];
const sha = (token: string): string => createHash('sha256').update(token).digest('hex');

/** The requests of each minute. Nights are quiet and fail more often, so an average of ratios would be wrong. */
const TRAFFIC = Array.from({ length: MINUTES }, (_, minute) => {
  const isNight = minute % 600 >= 100 && minute % 600 < 300;
  const all = minute < 70 || minute > MINUTES - 10 ? 0 : isNight ? 5 : 800 + (minute % 97);
  const [isDown, isFailing] = [minute === 950, minute >= INCIDENT && minute < INCIDENT + 20];
  return {
    all,
    unanswered: isDown ? all : 0,
    failed: isFailing ? 90 : Number(isNight),
    slow: all > 5 && !isDown ? 3 : 0,
  };
});
type Count = (minute: (typeof TRAFFIC)[number]) => number;
const total = (count: Count): number => TRAFFIC.reduce((sum, minute) => sum + count(minute), 0);
const served: Count = ({ all, unanswered }) => all - unanswered;

function counters(start: number, namespace: string) {
  const counter = (name: string, labels: Record<string, string>, count: Count) => {
    let sum = 0;
    return {
      name,
      labels,
      samples: TRAFFIC.map((one, i): [number, number] => [start + i * MINUTE, (sum += count(one))]),
    };
  };
  const own = { cluster: 'eu', namespace, service: `${namespace}-cart`, span_kind: 'SPAN_KIND_SERVER' };
  const edge = { server_cluster: 'eu', server_namespace: namespace, server: own.service };
  return [
    counter('traces_spanmetrics_calls_total', { ...own, status_code: 'STATUS_CODE_ERROR' }, (m) => m.failed),
    counter(
      'traces_spanmetrics_calls_total',
      { ...own, status_code: 'STATUS_CODE_OK' },
      (m) => served(m) - m.failed,
    ),
    counter('traces_spanmetrics_latency_bucket', { ...own, le: '0.512' }, (m) => served(m) - m.slow),
    counter('traces_spanmetrics_latency_bucket', { ...own, le: '+Inf' }, served),
    counter('traces_service_graph_request_total', edge, (m) => m.all),
    counter('traces_service_graph_request_failed_total', edge, (m) => m.failed + m.unanswered),
  ];
}

function serviceLevel(name: string, sli: object) {
  const [apiVersion, kind, metadata] = [
    'sloth.slok.dev/v1',
    'PrometheusServiceLevel',
    { namespace: 'shop', name, uid: name },
  ];
  const spec = {
    service: 'shop-cart',
    slos: [{ name, objective: 99, sli, alerting: { name: 'CartFails' } }],
  };
  const object = JSON.stringify({ apiVersion, kind, metadata, spec });
  return {
    id: { api_version: apiVersion, kind, ...metadata },
    action: 'created',
    resource_version: '1',
    time: Date.now() * 1e6,
    object,
  };
}

test('budgets equal the counts of a generator, for a team too, and are divided by cause', async ({
  page,
  start,
}) => {
  test.slow();
  const server = await start({
    flags: ['--auth.file={dir}/auth.yaml'],
    files: {
      'auth.yaml': `credentials:
  - {name: shop, token_sha256: "${sha(TEAM)}", tenants: "*", rights: [read, admin], scope: [{cluster: eu, namespace: shop}]}
  - {name: admin, token_sha256: "${sha(ADMIN)}", tenants: "*", rights: [read, write, admin]}`,
    },
  });
  const [admin, begin] = [{ Authorization: `Bearer ${ADMIN}` }, Date.now() - (MINUTES - 1) * MINUTE];
  const subject = { ...PLACE, service: 'shop-cart', workload: 'shop-cart' };
  await server.pushMetrics(counters(begin, 'shop'), admin);
  // All its requests fail, which the team's object must not count.
  await server.pushMetrics(counters(begin, 'bank').slice(0, 1), admin);
  await server.pushMetrics(
    [gauge('kube_deployment_objective', { ...subject, slo: 'availability' }, 0.995)],
    admin,
  );
  const rate = (matchers: string): string =>
    `sum(rate(traces_spanmetrics_calls_total{${matchers}}[{{.window}}]))`;
  const versions = [
    serviceLevel('success', {
      events: { errorQuery: rate('status_code="STATUS_CODE_ERROR"'), totalQuery: rate('') },
    }),
    serviceLevel('plugged', { plugin: { id: 'sloth-common/noop' } }),
  ];
  await server.post('/api/v1/kubernetes/upload', { cluster: 'eu', versions }, admin);
  const annotations = { cause_object: 'Deployment shop/db in eu' };
  const startsAt = new Date(begin + INCIDENT * MINUTE);
  await server.post(
    '/alertmanager/api/v2/alerts',
    [
      { labels: { alertname: 'ServiceErrors', ...subject }, annotations, startsAt },
      // A second fault, which fails no request.
      {
        labels: { alertname: 'ServiceSlow', ...subject },
        annotations: { cause_object: 'Node a in eu' },
        startsAt: new Date(startsAt.getTime() + MINUTE),
      },
    ],
    admin,
  );

  await page.setExtraHTTPHeaders({ Authorization: `Bearer ${TEAM}` });
  await page.goto(server.at('/ui/objectives'));
  const table = page.getByRole('table', { name: 'Objectives' });
  const allowed = 0.005 * total((m) => m.all);
  const spent = {
    availability: total((m) => m.failed + m.unanswered) / allowed,
    latency: total((m) => m.slow) / total(served) / 0.01,
    success: total((m) => m.failed) / total(served) / 0.01,
  };
  const figure = async (row: string, column: number): Promise<number> =>
    Number(
      await page
        .getByRole('row', { name: row })
        .first()
        .getByRole('cell')
        .nth(column)
        .getAttribute('title', { timeout: 1000 }),
    );
  await expect(async () => {
    await eventually(page, table, '99% within 512 ms');
    for (const [name, share] of Object.entries(spent)) {
      expect(await figure(name, 2), name).toBeCloseTo(1 - share, 2);
      expect(await figure(name, 6), name).toBeCloseTo(MINUTES / 43_200, 2);
    }
  }).toPass({ timeout: 150_000 });
  await expect(table.getByRole('link')).toHaveText(['shop-cart', 'shop-cart', 'shop-cart']);

  await page.setExtraHTTPHeaders(admin);
  await table.getByRole('link').first().click();
  await expect(page.getByRole('region', { name: 'availability: 99.5%' })).toContainText(
    annotations.cause_object,
  );
  await expect(page.getByRole('region', { name: 'latency: 99%' })).toContainText('Node a in eu');
  const ofMonth = await page
    .getByRole('region', { name: 'availability: 99.5%' })
    .getByText('At this traffic')
    .innerText();
  expect(Number(/about (\S+)%/.exec(ofMonth)?.[1])).toBeCloseTo(
    (100 * spent.availability * MINUTES) / 43_200,
    1,
  );
  await expect(page.getByRole('figure', { name: 'Budget of success' })).toBeVisible();
  expect(await figure(annotations.cause_object, 1)).toBeCloseTo((20 * 90) / allowed, 2);
  expect(await figure('Outside any alert', 1)).toBeCloseTo(spent.availability - (20 * 90) / allowed, 2);

  await page.goto(server.at('/ui/status', { tab: 'objects' }));
  await expect(page.getByRole('row', { name: 'plugged' })).toContainText(
    /PrometheusServiceLevel.*sloth-common\/noop/,
  );
});
