import { expect, MARKUP, test } from './harness';
import { counter } from './objects';

test('the map grows from one service, and leads to traces and workloads', async ({ page, demo }) => {
  await page.goto(demo.at('/ui/map', { service: 'checkout', from: 'now-10m' }));
  const graph = page.getByRole('group', { name: 'Graph' });
  const services = graph.getByRole('button');
  await expect(services).toHaveCount(6);
  await graph.getByRole('button', { name: 'cart' }).press('Enter');
  await expect(graph.getByRole('button', { name: 'redis' })).toBeVisible();
  await page.goBack();
  await expect(services).toHaveCount(6);

  for (const call of ['frontend to checkout', 'checkout to postgresql']) {
    await graph.getByTitle(`Traces from ${call}`).click();
    await expect(page.getByRole('table', { name: 'Traces' })).toContainText('POST /checkout');
    await page.goBack();
  }
  await page.getByRole('link', { name: 'Workload', exact: true }).click();
  await page.getByRole('link', { name: 'eu-west / shop / checkout' }).click();
  await expect(page.getByText('Deployment in eu-west / shop')).toBeVisible();
});

test('among hundreds of services it draws the failing and the busiest neighbours', async ({
  page,
  server,
}) => {
  const call = (metric: string, callee: string, rate: number) =>
    counter(`traces_service_graph_request_${metric}`, { client: 'hub', server: callee }, rate);
  await server.pushMetrics([
    ...Array.from({ length: 400 }, (_, i) => call('total', `spoke-${i}`, 10 + i)),
    call('total', '__proto__', 1000),
    call('total', MARKUP, 4),
    call('failed_total', MARKUP, 1),
    call('client_seconds_sum', MARKUP, 2),
  ]);
  await page.goto(server.at('/ui/map', { from: 'now-5m', search: 'hub' }));
  await page.getByRole('table', { name: 'Services' }).getByRole('row', { name: 'hub' }).click();
  const graph = page.getByRole('group', { name: 'Graph' });
  await expect(graph.getByRole('button')).toHaveCount(11);
  await expect(graph.getByRole('button').first()).toContainText('+392');
  await expect(graph.getByRole('button', { name: '__proto__' })).toBeVisible();
  await expect(page.getByRole('table', { name: 'Calls' })).toHaveAttribute('aria-rowcount', '403');

  await page.getByRole('checkbox', { name: 'Errors only' }).check();
  await expect(graph.getByRole('button')).toContainText(['hub', MARKUP]);
  await expect(graph.getByRole('link')).toHaveText(['4/s · 500 ms25% errors']);
});
