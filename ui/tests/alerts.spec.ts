import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Locator, Page } from '@playwright/test';
import { parse } from 'yaml';
import { eventually, expect, MARKUP, param, samples, test, type Server } from './harness';
import { signedIn } from './harness/auth';

const RULES = '/prometheus/config/v1/rules';
const get = async (server: Server, path: string): Promise<string> => (await fetch(server.url + path)).text();
const click = (scope: Page | Locator, name: string) =>
  scope.getByRole('button', { name, exact: true }).click();

test("the demo's alert leads to its cause, chart and runbook", async ({ page, demo }) => {
  await page.goto(demo.at('/ui/alerts', { filter: 'alertname=ServiceErrors, service=~"check.*"' }));
  // The demo is ready before its rule has run.
  await expect(async () => {
    await page.getByRole('button', { name: 'Refresh' }).click();
    await page.getByRole('link', { name: 'Requests to checkout fail', exact: true }).click({ timeout: 2000 });
  }).toPass({ timeout: 60_000 });
  await expect(page.getByRole('region', { name: 'What changed' })).toContainText('checkout-config');
  await expect(page.getByRole('link', { name: /Failing trace/ })).toBeVisible();
  await expect(page.getByRole('region', { name: 'Expression' }).locator('canvas')).toBeVisible();
  await expect(
    page.getByRole('region', { name: 'Runbook' }).getByRole('heading', { name: 'Investigate' }),
  ).toBeVisible();
  // The history is written a second after the alert fires.
  await eventually(page, page.getByRole('table', { name: 'History' }), 'firing');
});

test('silence an alert, which is shown as text and found again after it has ended', async ({
  page,
  start,
}) => {
  const server = await start();
  await page.goto(server.at('/ui/alerts'));
  await expect(page.getByText('No alerts are firing or pending')).toBeVisible();

  await server.pushMetrics([
    { name: 'oven_heat', labels: { oven: MARKUP }, samples: samples(20, (i) => 200 + i) },
  ]);
  const hot = {
    labels: { alertname: 'OvenHot', oven: MARKUP, severity: 'critical' },
    annotations: { summary: `Hot ${MARKUP}`, runbook_url: 'javascript:alert(1)' },
    generatorURL: 'http://prometheus.example/graph?g0.expr=oven_heat+%3E+210&g0.tab=1',
  };
  const runbook = 'https://wiki.example/runbooks/ServiceErrors';
  const cold = { labels: { alertname: 'OvenCold', oven: 'b' }, annotations: { runbook_url: runbook } };
  await server.post('/alertmanager/api/v2/alerts', [hot, cold]);
  await page.reload();
  await page.getByRole('link', { name: 'OvenCold' }).click();
  await expect(page.getByRole('link', { name: runbook })).toHaveAttribute('href', runbook);
  await page.goBack();

  await page.getByRole('combobox', { name: 'Group by' }).selectOption('severity');
  await expect(page.getByRole('heading', { level: 2 })).toHaveText(['critical', 'No severity']);
  await click(page, `oven=${MARKUP}`);
  await expect(page.getByRole('heading', { level: 2 })).toHaveText(['critical']);
  await page.getByRole('link', { name: `Hot ${MARKUP}` }).click();
  await expect(page.getByRole('region', { name: 'Expression' })).toContainText('Threshold > 210');
  await expect(page.getByRole('region', { name: 'Runbook' })).toContainText('javascript:alert(1)');
  await expect(page.getByRole('region', { name: 'Runbook' }).getByRole('link')).toHaveCount(0);
  const address = page.url();

  await page.getByRole('link', { name: 'Silence', exact: true }).click();
  const dialog = page.getByRole('dialog');
  const matchers = dialog.getByLabel('Matchers');
  const own = await matchers.inputValue();
  for (const [text, preview] of [
    ['alertname=~"Oven.*"', 'Matches 2 active'],
    ['oven=~"("', 'Invalid regular expression'],
    [own, 'Matches 1 active'],
  ] as const) {
    await matchers.fill(text);
    await expect(dialog).toContainText(preview);
  }
  await dialog.getByLabel('Duration').fill('3h 30m');
  await dialog.getByLabel('Author').fill('ada');
  await dialog.getByLabel('Comment').fill(MARKUP);
  await click(dialog, 'Create silence');
  const silence = page.getByRole('row', { name: /OvenHot/ });
  await expect(silence.getByRole('cell')).toHaveText([
    'active',
    /oven=/,
    MARKUP,
    'ada',
    /in 3h 2\dm/,
    '1',
    'Expire',
  ]);
  await silence.getByRole('link', { name: '1' }).click();
  await expect(page.getByRole('region', { name: 'OvenHot' })).toContainText('silenced');
  await page.goBack();
  await click(silence, 'Expire');
  await click(dialog, 'Expire');
  await expect(page.getByText('No silences')).toBeVisible();
  expect(await get(server, '/alertmanager/api/v2/alerts')).not.toContain('suppressed');

  await server.post('/alertmanager/api/v2/alerts', [{ ...hot, endsAt: new Date().toISOString() }]);
  await page.goto(address);
  await eventually(page, page.locator('.page-header'), 'resolved');
  for (const filter of [own, 'oven!~"b|c"', 'ONERROR']) {
    await page.goto(server.at('/ui/alerts', { tab: 'history', filter }));
    await expect(page.locator('tbody tr')).toHaveText([/resolvedOvenHot/, /firingOvenHot/]);
  }
  await page.getByRole('link', { name: 'OvenHot' }).last().click();
  await expect(page.getByRole('heading', { name: `Hot ${MARKUP}` })).toBeVisible();
});

test('a query becomes a rule that fires, and its group keeps the rest', async ({ page, start }) => {
  const server = await start();
  await server.pushMetrics(
    [1, 9].map((n) => ({ name: 'queue', labels: { n: `${n}` }, samples: samples(5, () => n) })),
  );
  const group = `a/b ${MARKUP}`;
  const rules = [
    {
      alert: 'Waiting',
      expr: 'queue > 0',
      language: 'promql',
      for: '1h',
      keep_firing_for: '5m',
      labels: { a: 'yes', b: '010', c: 'null', d: '' },
      annotations: { text: 'x\n y\n' },
    },
    { record: 'broken', expr: 'SELECT * FROM nowhere' },
  ];
  await server.post(`${RULES}/team`, { name: group, interval: '10s', language: 'sql', rules });
  const stored = async () =>
    (parse(await get(server, `${RULES}/team`)) as { team: { rules: object[] }[] }).team;
  const before = await stored();

  await page.goto(server.at('/ui/metrics', { query: 'queue > 0' }));
  await page.getByRole('link', { name: 'Create rule' }).click();
  await expect(page.getByRole('region', { name: 'Preview' })).toContainText('2 alerts now');
  await page.getByLabel('Threshold', { exact: true }).fill('5');
  await expect(page.getByRole('region', { name: 'Preview' })).toContainText('1 alert now');
  const fields = {
    Name: 'QueueLong',
    For: 'soon',
    Annotations: `summary={{ $value }} wait ${MARKUP}`,
    Namespace: 'team',
    Group: group,
  };
  for (const [name, text] of Object.entries(fields))
    await page.getByRole('textbox', { name, exact: true }).fill(text);
  await page.reload();
  await expect(page.getByRole('region', { name: 'YAML' })).toContainText('expr: queue > 5');
  await click(page, 'Save rule');
  await expect(page.getByRole('alert')).toContainText('soon');
  await page.getByRole('textbox', { name: 'For', exact: true }).fill('');
  await click(page, 'Save rule');
  await expect.poll(() => param(page, 'new')).toBeNull();
  expect((await stored())[0]?.rules).toEqual([
    ...(before[0]?.rules ?? []),
    expect.objectContaining({ alert: 'QueueLong' }),
  ]);

  await page.goto(server.at('/ui/alerts'));
  await eventually(page, page.getByRole('region', { name: 'QueueLong' }), `9 wait ${MARKUP}`);
  await expect(page.getByRole('tablist', { name: 'State' }).getByRole('tab')).toHaveText([
    'All 3',
    'Firing 1',
    'Pending 2',
    'Muted 0',
  ]);
  await page.getByRole('tab', { name: 'Rules' }).click();
  await expect(page.getByRole('row', { name: /broken/ })).toContainText(/failing.*nowhere/);
  await page.getByRole('cell', { name: 'QueueLong' }).click();
  await click(page.getByRole('dialog', { name: 'QueueLong' }), 'Delete');
  await click(page.getByRole('dialog', { name: 'Delete QueueLong?' }), 'Delete');
  await expect(page.locator('tbody tr')).toHaveText([/broken/, /Waiting/]);
  expect(await stored()).toEqual(before);

  await page.getByRole('cell', { name: 'Waiting' }).click();
  await page.getByRole('link', { name: 'Edit' }).click();
  await page.getByLabel('Threshold', { exact: true }).fill('3');
  await click(page, 'Save rule');
  await expect.poll(() => param(page, 'new')).toBeNull();
  const [waiting, broken] = before[0]?.rules ?? [];
  expect(await stored()).toEqual([{ ...before[0], rules: [{ ...waiting, expr: 'queue > 3' }, broken] }]);
  await page.goBack();
  await expect(page.getByRole('alert')).toContainText('changed or deleted meanwhile');
});

test('create an alert from a chart: it keeps its workload, and goes where the preview said', async ({
  page,
  start,
  empty,
}) => {
  const config = `route: {receiver: rest, group_wait: 1h, routes: [{receiver: bakers, matchers: [namespace=bakery, severity=warning]}]}
receivers: [{name: rest}, {name: bakers, webhook_configs: [{url: '${empty.url}'}]}]`;
  const server = await start({
    flags: ['--alertmanager.config-file={dir}/a.yml'],
    files: { 'a.yml': config },
  });
  const place = { cluster: 'eu', namespace: 'bakery' };
  const failed = {
    ...place,
    service: 'oven',
    span_kind: 'SPAN_KIND_SERVER',
    status_code: 'STATUS_CODE_ERROR',
  };
  await server.pushMetrics([
    { name: 'traces_spanmetrics_calls_total', labels: failed, samples: samples(40, (i) => i * 15) },
  ]);
  await page.goto(server.at('/ui/workloads', { ...place, name: 'oven' }));
  await page.getByRole('link', { name: 'Explore Errors' }).click();
  await page.getByRole('link', { name: 'Create rule' }).click();
  const notified = page.getByRole('region', { name: 'Who is notified' });
  await page.getByRole('textbox', { name: 'Labels' }).fill('severity=info');
  await expect(notified).toContainText('notify nobody');
  await page.getByRole('textbox', { name: 'Labels' }).fill('severity=warning');
  await expect(notified.getByRole('listitem')).toHaveText(['bakers (webhook) for 1 of 1 series']);
  await page.getByRole('textbox', { name: 'Name', exact: true }).fill('Burnt');
  await click(page, 'Save rule');
  await expect
    .poll(
      async (): Promise<unknown> =>
        JSON.parse(await get(server, '/alertmanager/api/v2/alerts?filter=alertname=Burnt')),
      { timeout: 90_000 },
    )
    .toMatchObject([{ labels: { ...place, workload: 'oven' }, receivers: [{ name: 'bakers' }] }]);
});

test('a change keeps what someone else saves at the same time', async ({ page, start }) => {
  const server = await start();
  const save = (names: string[]) =>
    server.post(`${RULES}/team`, { name: 'g', rules: names.map((alert) => ({ alert, expr: 'up' })) });
  const stored = async () =>
    (parse(await get(server, `${RULES}/team/g`)) as { rules: { alert: string }[] }).rules.map(
      (rule) => rule.alert,
    );
  // Each of these is saved between the page's read and its write.
  const rivals = [['First'], ['First', 'Second']];
  await page.route(new RegExp(`${RULES}/team`), async (route) => {
    const names = route.request().method() === 'GET' ? undefined : rivals.shift();
    if (names) await save(names);
    await route.fallback();
  });
  await page.goto(
    server.at('/ui/alerts', { tab: 'rules', new: 'rule', language: 'promql', query: 'up > 0' }),
  );
  for (const [name, text] of Object.entries({ Name: 'Mine', Namespace: 'team', Group: 'g' }))
    await page.getByRole('textbox', { name, exact: true }).fill(text);
  await click(page, 'Save rule');
  await expect.poll(() => param(page, 'new')).toBeNull();
  expect(await stored()).toEqual(['First', 'Second', 'Mine']);

  await save(['Mine']);
  rivals.push(['Mine', 'Third']);
  await page.goto(server.at('/ui/alerts', { tab: 'rules' }));
  await page.getByRole('cell', { name: 'Mine', exact: true }).click();
  await click(page.getByRole('dialog'), 'Delete');
  await click(page.getByRole('dialog', { name: 'Delete Mine?' }), 'Delete');
  await expect.poll(stored).toEqual(['Third']);
});

test('rules in LogQL, TraceQL and SQL fire', async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.evaluation-interval=1m'] });
  // A rule's first run is for a time before the allowance for late data.
  await server.pushLogs({ app: 'mill' }, [[Date.now() - 120_000, 'jammed']]);
  // A TraceQL rule sees only one interval, so there are spans on both sides of its first run.
  await server.pushSpans(
    Array.from({ length: 12 }, (_, i) => ({
      traceId: `${i + 10}`.repeat(16),
      spanId: '1'.repeat(16),
      service: 'mill',
      name: 'grind',
      start: Date.now() + (i - 4) * 20_000,
      durationMs: 5,
    })),
  );
  const queries = {
    logql: 'rate({app="mill"}[10m])',
    traceql: '{ name = "grind" } | rate()',
    sql: 'SELECT app, count(*) AS lines FROM logs GROUP BY 1;',
  };
  for (const [language, query] of Object.entries(queries)) {
    await page.goto(server.at('/ui/alerts', { tab: 'rules', new: 'rule', language, query }));
    await page.getByLabel('Threshold', { exact: true }).fill('0');
    await page.getByRole('textbox', { name: 'Name', exact: true }).fill(`In_${language}`);
    await expect(page.getByRole('region', { name: 'YAML' })).toContainText(
      language === 'sql' ? 'lines > 0' : ') > 0',
    );
    await expect(page.getByRole('region', { name: 'Preview' })).toContainText('1 alert now');
    await click(page, 'Save rule');
    await expect.poll(() => param(page, 'new')).toBeNull();
    await eventually(page, page.getByRole('table', { name: 'Rules' }), 'firing');
  }
  await page.getByRole('cell', { name: 'In_sql', exact: true }).click();
  await click(page.getByRole('dialog'), 'Delete');
  await click(page.getByRole('dialog', { name: 'Delete In_sql?' }), 'Delete');
  await expect(page.getByText('No rule matches')).toBeVisible();
  expect(await get(server, RULES)).not.toContain('In_sql');
});

test('a read-only credential is told why it cannot change anything', async ({ page, start }) => {
  const { server, admin } = await signedIn(page, start);
  await server.post(
    `${RULES}/team`,
    { name: 'g', rules: [{ alert: 'Always', expr: 'vector(1)' }] },
    admin('a'),
  );
  await page.goto(server.at('/ui/alerts', { tab: 'rules' }));
  await page.getByRole('cell', { name: 'Always' }).click();
  await expect(page.getByRole('dialog')).toContainText('needs the permission "admin"');
  await expect(page.getByRole('button', { name: 'Delete' })).toBeDisabled();
  await page.keyboard.press('Escape');
  await page.getByRole('link', { name: 'New rule' }).click();
  await expect(page.getByRole('status')).toContainText('needs the permission "admin"');
  await page.goto(server.at('/ui/alerts', { tab: 'silences', new: 'silence', filter: 'a=b' }));
  await expect(page.getByRole('dialog')).toContainText('needs the permission "write"');
  await expect(page.getByRole('button', { name: 'Create silence' })).toBeDisabled();
});

test('a rule that may be meant as LogQL shows its warning', async ({ page, start }) => {
  const rules = [{ alert: 'Lines', expr: 'sum(count_over_time({app="shop"}[1d])) > 0' }];
  const server = await start({
    flags: ['--ruler.rule-files={dir}/rules.yml'],
    files: { 'rules.yml': JSON.stringify({ groups: [{ name: 'shop', rules }] }) },
  });
  await page.goto(server.at('/ui/alerts', { tab: 'rules', filter: 'alertname=Lines' }));
  const row = page.getByRole('row', { name: 'Lines' });
  await eventually(page, row, /warning.*loki_rule_files/);
  await row.click();
  await expect(page.getByRole('dialog').locator('.notice.tone-warning')).toContainText('loki_rule_files');
});

test('a receiver is tested, saved and deleted', async ({ page, start }) => {
  const paths: (string | undefined)[] = [];
  const hook = createServer((request, response) => {
    paths.push(request.url);
    response.writeHead(request.url === '/hunter2' ? 200 : 404).end();
  }).unref();
  await once(hook.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(hook.address() as AddressInfo).port}`;
  const server = await start({ flags: ['--alertmanager.allowed-networks=127.0.0.1'] });
  await page.goto(server.at('/ui/alerts', { tab: 'receivers' }));
  await click(page, 'New receiver');
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Name').fill('<b>chat');
  await dialog.getByRole('combobox', { name: 'Type' }).selectOption('Webhook');
  await dialog.getByLabel('Matchers').fill('severity="critical"');
  await dialog.getByLabel('URL').fill(`${url}/typo`);
  await click(dialog, 'Send a test');
  await expect(dialog).toContainText('404');
  await dialog.getByLabel('URL').fill(`${url}/hunter2`);
  await click(dialog, 'Save receiver');
  await expect(page.getByRole('table', { name: 'Receivers' })).toContainText('severity="critical"');

  await click(page, 'Test');
  // The server allows one test per second.
  await expect(async () => {
    await click(dialog, 'Send a test');
    await expect(dialog).toContainText('<b>chat (webhook): delivered', { timeout: 2000 });
  }).toPass();
  expect(paths.slice(0, 2)).toEqual(['/typo', '/hunter2']);
  await click(dialog, 'Close');
  await click(page, 'Delete');
  await click(dialog, 'Delete');
  await expect(page.getByText('No team has a receiver')).toBeVisible();
  hook.close();
});
