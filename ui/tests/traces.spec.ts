import { complete, expect, MARKUP, param, runQuery, test, type TestSpan } from './harness';

const TRACE = '0af7651916cd43dd8448eb211c80319c';
const FERRY = '{ resource.service.name = "ferry" }';
const id = (n: number, length = 16): string => n.toString(16).padStart(length, '0');

test.beforeAll(async ({ server }) => {
  const start = Date.now() - 300_000;
  const span = (
    n: number,
    parent: number,
    service: string,
    name: string,
    more?: Partial<TestSpan>,
  ): TestSpan => ({
    traceId: TRACE,
    spanId: id(n),
    parentSpanId: parent ? id(parent) : undefined,
    service,
    name,
    start: start + n * 10,
    durationMs: 900 - n * 100,
    ...more,
  });
  await server.pushSpans([
    span(1, 0, 'harbor', 'GET /ticket', { error: true }),
    span(2, 1, 'booth', 'sell'),
    span(3, 2, 'booth', MARKUP, { error: true, attributes: { [MARKUP]: MARKUP } }),
    span(4, 1, 'harbor', 'print'),
    span(5, 99, 'harbor', 'orphan'),
    span(6, 7, 'harbor', 'hen'),
    span(7, 6, 'harbor', 'egg'),
  ]);
  await server.pushLogs({ service_name: 'booth' }, [
    [start, `trace_id=${TRACE} sold out`],
    [start, 'unrelated'],
  ]);
  await server.pushLogs({ service_name: 'harbor' }, [[start, `trace_id=${TRACE} no ticket`]]);
  await server.pushProfile('booth', start, { 'main;count_coins': 5 });
  await server.pushSpans(
    Array.from({ length: 50 }, (_, i) => ({
      traceId: id(0xf000 + i, 32),
      spanId: id(1),
      service: 'ferry',
      name: 'cross',
      start: start - i * 30_000,
      durationMs: i % 10 === 0 ? 3000 + i : 20 + i,
      attributes: { weather: i % 10 === 0 ? MARKUP : 'calm', deck: 'upper' },
    })),
  );
});

test('only failed traces and spans have the color of failure, and they have no other', async ({
  page,
  server,
}) => {
  // Other specs store failed traces on this server.
  await page.goto(server.at('/ui/traces', { query: '{ resource.service.name =~ "harbor|ferry" }' }));
  const links = page.getByRole('table', { name: 'Traces' }).getByRole('link');
  await expect(links.filter({ has: page.locator('.tone-danger .icon') })).toHaveText([/harbor/]);
  await expect(links.locator('.swatch')).toHaveCount(0);
  const danger = await links.locator('.icon').evaluate((icon) => getComputedStyle(icon).color);
  await links.filter({ hasText: 'harbor' }).click();
  const swatch = (name: RegExp) => page.getByRole('treeitem', { name }).locator('.swatch');
  await expect(swatch(/ticket.*failed/)).toHaveCSS('background-color', danger);
  await expect(swatch(/harbor print/)).not.toHaveCSS('background-color', danger);
});

test('filters edit the query, and a point of the plot opens its trace', async ({ page, server }) => {
  await page.goto(server.at('/ui/traces', { limit: 20 }));
  await page.getByRole('combobox', { name: 'Service' }).selectOption('ferry');
  await expect(page.getByRole('textbox', { name: 'Query' })).toHaveText(FERRY);
  const table = page.getByRole('table', { name: 'Traces' });
  await expect(table.getByRole('link')).toHaveCount(20);
  const points = page.getByRole('figure', { name: 'Latency' }).getByRole('link');
  await expect(points).toHaveCount(50);
  const focused = points.and(page.locator(':focus'));
  await points.and(page.locator(':not([tabindex])')).press('ArrowLeft');
  await expect(focused).toHaveAttribute('tabindex', '-1');

  await page.getByRole('combobox', { name: 'Span duration' }).selectOption('1s');
  await expect.poll(() => param(page, 'query')).toBe('{ resource.service.name = "ferry" && duration > 1s }');
  await expect(points).toHaveCount(5);
  await points.and(page.getByLabel('3.04 s')).click();
  await expect(page.getByText(id(0xf000 + 40, 32))).toBeVisible();
  await page.getByRole('main').getByRole('link', { name: 'Traces', exact: true }).click();
  await expect(table.getByRole('link')).toHaveCount(5);
});

test('a trace id opens the waterfall, which folds, searches and follows keys', async ({ page, server }) => {
  await page.goto(server.at('/ui/traces'));
  await runQuery(page, TRACE.slice(1).toUpperCase());
  const names = page.getByRole('treeitem').locator('.truncate');
  await expect(names).toHaveText([
    'harbor GET /ticket',
    'booth sell',
    MARKUP,
    'print',
    'harbor orphan',
    'harbor hen',
    'egg',
  ]);

  const tree = page.getByRole('tree', { name: 'Spans' });
  for (const key of ['ArrowDown', 'ArrowDown', 'ArrowLeft']) await tree.press(key);
  await page.reload();
  await expect(page.getByRole('treeitem', { selected: true, expanded: false })).toContainText('sell');
  await expect(names).toHaveCount(6);

  await page.getByRole('searchbox', { name: 'Find spans' }).fill('ONERROR');
  await expect(names).toHaveText(['harbor GET /ticket', 'booth sell', MARKUP]);
  await page.getByRole('button', { name: 'Show the span' }).click();
  await page.getByRole('region', { name: MARKUP }).getByRole('link', { name: MARKUP }).click();
  await expect(page.getByRole('table', { name: 'Traces' }).getByRole('link')).toHaveText([
    'harbor GET /ticket',
  ]);
});

test('a trace and its spans lead to their logs and profiles', async ({ page, server }) => {
  await page.goto(server.at('/ui/traces', { trace: TRACE }));
  const lines = page.getByRole('list', { name: 'Log lines' }).getByRole('listitem');
  await page.getByRole('link', { name: 'Trace logs' }).click();
  await expect(lines).toHaveCount(2);
  await page.goBack();
  const sell = page.getByRole('treeitem', { name: 'booth sell' });
  await sell.click();
  await sell.getByRole('link', { name: 'Logs of this span' }).click();
  await expect(lines).toHaveText([/sold out/]);
  for (const link of [
    sell.getByRole('link', { name: 'Profile of this span' }),
    page.getByRole('link', { name: 'Trace profile' }),
  ]) {
    await page.goBack();
    await link.click();
    await expect(page.getByText('No sample is labelled with these spans')).toBeVisible();
    await expect(page.getByRole('cell', { name: 'count_coins' })).toBeVisible();
  }
});

test('see what sets slow spans apart', async ({ page, server }) => {
  await page.goto(server.at('/ui/traces', { query: FERRY, tab: 'compare' }));
  const cells = page.getByRole('table', { name: 'Differences' }).getByRole('cell');
  await expect(cells).toHaveText(['span.weather', MARKUP, '100%', /^\d%$/]);
  await page.getByRole('link', { name: /compare\(/ }).click();
  await page
    .getByRole('region', { name: /selected spans/ })
    .getByRole('link', { name: MARKUP })
    .click();
  await expect(page.getByRole('table', { name: 'Traces' }).getByRole('link')).toHaveCount(5);
});

test('the editor completes and marks errors, and a metrics query is a chart', async ({ page, server }) => {
  await page.goto(server.at('/ui/traces'));
  await expect(await complete(page, '{ span.wea', 'span.weather')).toHaveText('{ span.weather');
  await expect(await complete(page, '{ span.weather = ', 'calm')).toHaveText('{ span.weather = "calm"');
  await runQuery(page, '{ status = broken }');
  await expect(page.locator('.cm-lintRange-error')).toHaveText('broken');

  await runQuery(page, `${FERRY} | max_over_time(duration) by (span.deck)`);
  const chart = page.getByRole('figure', { name: 'Result' });
  await expect(chart.getByRole('button')).toHaveText(['span.deck=upper']);
  await chart
    .getByRole('link', { name: /, 3\.0\d s$/ })
    .first()
    .click();
  await expect(page.getByRole('heading', { name: 'ferry cross' })).toBeVisible();
});

test('without traces, the view says how to send them', async ({ page, empty }) => {
  await page.goto(empty.at('/ui/traces'));
  await expect(page.getByText('OTEL_EXPORTER_OTLP_ENDPOINT')).toBeVisible();
  await runQuery(page, TRACE);
  await expect(page.getByText('Trace not found')).toBeVisible();
});

test("the demo's failed span has its exception, and a server span its own samples", async ({
  page,
  demo,
}) => {
  await page.goto(
    demo.at('/ui/traces', { query: '{ name = "db.pool.acquire" && status = error }', to: 'now-2m' }),
  );
  await page.getByRole('table', { name: 'Traces' }).getByRole('link').first().click();
  await page.getByRole('button', { name: 'Show the span' }).click();
  await expect(page.getByRole('heading', { name: 'Event: exception' })).toBeVisible();
  await page.getByRole('link', { name: 'Span profile' }).click();
  await expect(page.getByRole('cell', { name: /compileRules/ })).toBeVisible();
  await expect(page.getByText('No sample is labelled')).toBeHidden();
});
