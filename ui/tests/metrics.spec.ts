import { attributes, expect, MARKUP, nanos, param, runQuery, samples, settled, test } from './harness';

const TRACE = '5b8efff798038103d269b633813fc60c';

test.beforeAll(async ({ server }) => {
  await server.pushMetrics([
    {
      name: 'oven_memory_bytes',
      labels: { oven: 'left', note: MARKUP },
      samples: samples(100, () => 3 * 2 ** 20),
    },
    { name: 'oven_memory_bytes', labels: { oven: 'right' }, samples: samples(100, () => 2 ** 30) },
  ]);
  const points = (point: (count: number, time: number) => object) =>
    samples(100, (i) => i + 1).map(([time, count]) => ({ timeUnixNano: nanos(time), ...point(count, time) }));
  const classic = points((n, time) => ({
    attributes: attributes({ oven: 'left' }),
    count: 45 * n,
    sum: 10 * n,
    explicitBounds: [0.1, 1],
    bucketCounts: [30 * n, 15 * n, 0],
    exemplars:
      n === 50
        ? [{ timeUnixNano: nanos(time), asDouble: 0.75, traceId: TRACE, spanId: 'eee19b7ec3c1b174' }]
        : [],
  }));
  const native = points((n) => ({
    count: 45 * n,
    sum: 90 * n,
    scale: 0,
    positive: { offset: 0, bucketCounts: [30 * n, 15 * n] },
  }));
  const metrics = [
    {
      name: 'bake_seconds',
      description: 'Time in the oven.',
      histogram: { aggregationTemporality: 2, dataPoints: classic },
    },
    { name: 'rise_seconds', exponentialHistogram: { aggregationTemporality: 2, dataPoints: native } },
  ];
  await server.post('/v1/metrics', { resourceMetrics: [{ scopeMetrics: [{ metrics }] }] });
});

test('a click on a label edits the query, and markup stays text', async ({ page, server }) => {
  const query = 'oven_memory_bytes{oven=~".+"} > 0';
  await page.goto(server.at('/ui/metrics', { query }));
  const rows = page.getByRole('table', { name: 'Series' }).locator('tbody tr');
  await expect(rows).toContainText(['3 MiB', '1 GiB']);
  await page.getByRole('figure').hover({ position: { x: 1100, y: 100 } });
  await expect(page.getByRole('tooltip')).toContainText('<img src=x');

  await page.getByRole('button', { name: `note=${MARKUP}` }).click();
  await expect(page.getByRole('textbox', { name: 'Query' })).toHaveText(
    `oven_memory_bytes{oven=~".+", note=${JSON.stringify(MARKUP)}} > 0`,
  );
  await expect(rows).toHaveText([/3 MiB/]);
  await expect(page.locator('#injected')).toHaveCount(0);

  await page.goBack();
  await rows.last().getByRole('cell').last().click();
  expect(param(page, 'series')).toContain('right');
  await page.getByRole('button', { name: 'oven=left' }).click({ modifiers: ['Alt'] });
  await expect(rows).toHaveText([/1 GiB/]);
  await page.getByRole('tab', { name: 'Table' }).click();
  await expect(page.getByRole('table', { name: 'Result' })).toContainText('1073741824');
  const rule = new URL(
    (await page.getByRole('link', { name: 'Create rule' }).getAttribute('href')) ?? '',
    server.url,
  );
  expect([rule.pathname, rule.searchParams.get('query')]).toEqual(['/ui/alerts', param(page, 'query')]);

  for (const [text, value] of [
    ['6 * 7', '42'],
    ['"a"', 'a'],
    ['oven_memory_bytes[5m]', '3145728'],
  ] as const) {
    await runQuery(page, text);
    await expect(page.getByRole('cell', { name: value, exact: true }).first()).toBeVisible();
  }
});

test('the editor completes names and marks errors in place', async ({ page, server }) => {
  await page.goto(server.at('/ui/metrics'));
  await settled(page);
  const editor = page.getByRole('textbox', { name: 'Query' });
  await editor.pressSequentially('oven_mem', { delay: 30 });
  await page.getByRole('option', { name: /^oven_memory_bytes/ }).click();
  await editor.pressSequentially('{oven="ri', { delay: 30 });
  await page.getByRole('option', { name: 'right' }).click();
  await editor.press('Enter');
  await expect(page.getByRole('heading', { name: '1 series' })).toBeVisible();

  await runQuery(page, 'up{a="äöü"} + nosuch(x)');
  await expect(page.getByRole('alert')).toContainText('unknown function with name "nosuch"');
  await expect(page.locator('.cm-lintRange-error')).toHaveText('nosuch');
  await runQuery(page, 'no_such_metric');
  await expect(page.getByText('No series match')).toBeVisible();
  await expect(page.getByRole('alert')).toHaveCount(0);
});

test('the browser leads to a histogram, its exemplar and its heatmap', async ({ page, server }) => {
  await page.goto(server.at('/ui/metrics', { from: 'now-20m' }));
  await page.getByRole('searchbox', { name: 'Search metrics' }).fill('bake bucket');
  await expect(page.getByRole('table', { name: 'Metrics' }).locator('tbody tr')).toHaveText([
    /histogram.*Time in the oven/,
  ]);
  await page.getByRole('link', { name: 'bake_seconds_bucket' }).click();
  await expect(page.getByRole('link', { name: `Trace ${TRACE}: 750 ms` })).toHaveAttribute(
    'href',
    new RegExp(`/ui/traces\\?trace=${TRACE}`),
  );

  await page.getByRole('tab', { name: 'Heatmap' }).click();
  await page.getByRole('link', { name: 'sum by (le) (rate(bake_seconds_bucket[5m]))' }).click();
  const heatmap = page.getByRole('figure', { name: 'Heatmap' });
  await heatmap.hover({ position: { x: 600, y: 200 } });
  await expect(page.getByRole('tooltip')).toContainText('100 ms to 1 s: 1');

  await runQuery(page, 'rate(rise_seconds[5m])');
  await settled(page);
  await heatmap.hover({ position: { x: 600, y: 350 } });
  await expect(page.getByRole('tooltip')).toContainText('1 s to 2 s: 2');
});

test('cardinality leads from a metric to its labels', async ({ page, server }) => {
  await page.goto(server.at('/ui/metrics', { tab: 'cardinality' }));
  await page.getByRole('cell', { name: 'oven_memory_bytes' }).click();
  expect(param(page, 'query')).toBe('oven_memory_bytes');
  await expect(page.getByRole('region', { name: 'Values of oven' }).locator('tbody tr')).toHaveText([
    'left1',
    'right1',
  ]);
});

test('without metrics it shows how to send some', async ({ page, empty }) => {
  await page.goto(empty.at('/ui/metrics'));
  await expect(page.getByText(`url: ${empty.url}/api/v1/push`)).toBeVisible();
});
