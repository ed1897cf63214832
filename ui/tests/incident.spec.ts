import { expect, param, test } from './harness';
import { walk, type Expected } from './walk';

const INCIDENT: Expected = {
  removed: 'pool_size: 20',
  added: 'pool_size: 2',
  span: /^checkout db\.pool\.acquire/,
  log: 'connection pool exhausted',
  function: /compileRules \+[\d.]+ pp/,
};

test('from the alert on the overview, the cause and its evidence are within three clicks', async ({
  page,
  demo,
}) => {
  const alert = page
    .getByRole('listitem')
    .filter({ hasText: 'checkout fail' })
    .getByRole('link', { name: 'ServiceErrors' });
  await walk(page, demo.at('/'), alert, INCIDENT);
});

test('the same holds from the list of alerts', async ({ page, demo }) => {
  await walk(
    page,
    demo.at('/ui/alerts'),
    page.getByRole('link', { name: 'Requests to checkout fail' }),
    INCIDENT,
  );
});

test("a notification's link shows the cause, and the logs are those of the failing trace", async ({
  page,
  demo,
}) => {
  const response = await page.request.get(
    demo.at('/alertmanager/api/v2/alerts', { filter: 'workload=checkout' }),
  );
  const [alert] = (await response.json()) as { annotations: { changes_url: string } }[];
  const { pathname, search } = new URL(alert?.annotations.changes_url ?? '');
  await page.goto(demo.url + pathname + search);
  await expect(page.getByRole('list', { name: 'Reasons' })).toContainText('mounts ConfigMap checkout-config');
  await expect(page.getByText('by admin@shop.example with kubectl-edit')).toBeVisible();
  const trace = await page.getByRole('link', { name: 'Failing trace' }).getAttribute('href');
  await page.getByRole('link', { name: 'Lines with the id of the trace' }).click();
  expect(param(page, 'query')).toContain(/trace=(\w+)/.exec(trace ?? '')?.[1]);
});
