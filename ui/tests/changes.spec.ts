import { expect, MARKUP, test } from './harness';
import { pushConfigMap } from './objects';

test('the timeline has changes and events, and its filters are in the URL', async ({ page, demo }) => {
  await page.goto(demo.at('/ui/changes', { from: 'now-3h' }));
  const timeline = page.getByRole('list', { name: 'Timeline' });
  await expect(timeline).toContainText(/Unhealthy.*checkout-config.*shipping-config.*scaled from 1 to 2/);
  await expect(timeline).not.toContainText('Scheduled');
  await page.getByRole('combobox', { name: 'Events' }).selectOption('all');
  await expect(timeline).toContainText('Scheduled');
  await page.getByRole('combobox', { name: 'Category' }).selectOption('config');
  await page.getByRole('searchbox').fill('admin@');
  await timeline.getByRole('button').click();
  await page.reload();
  await expect(timeline.getByRole('deletion')).toHaveText(['pool_size: 20', 'price_cache: true']);
});

test('an object has its YAML at any time, and diffs between any versions', async ({ page, server }) => {
  const object = { cluster: 'kiln', namespace: MARKUP, name: MARKUP, manager: MARKUP };
  const data = (heat: string, glaze: string) => ({ heat, glaze });
  await pushConfigMap(server, object, [
    [200, data('low', 'none')],
    [30, data('high', 'none')],
    [10, data('high', MARKUP)],
  ]);
  await page.goto(server.at('/ui/changes', { cluster: 'kiln' }));
  await page.getByRole('button', { name: 'key glaze changed' }).click();
  await expect(page.getByRole('insertion')).toHaveText(MARKUP);
  await page.getByRole('link', { name: 'YAML and versions' }).click();
  const yaml = page.getByRole('textbox', { name: 'YAML' });
  await expect(yaml).toContainText(`glaze: ${MARKUP}`);

  await page.getByRole('tab', { name: 'Diff' }).click();
  await expect(page.getByRole('deletion')).toHaveText(['glaze: none']);
  await page.getByRole('combobox', { name: 'Compare with' }).selectOption({ index: 3 });
  await expect(page.getByRole('deletion')).toHaveText(['glaze: none', 'heat: low']);

  await page.getByRole('tab', { name: 'YAML' }).click();
  const at = page.getByRole('textbox', { name: 'At', exact: true });
  await at.fill('now-2h');
  await at.press('Enter');
  await expect(yaml).toContainText('heat: low');
  await at.fill('now-2d');
  await at.press('Enter');
  await expect(page.getByText('did not exist at that time')).toBeVisible();
});

test('a bad time or window is named', async ({ page, empty }) => {
  await page.goto(empty.at('/ui/changes', { around: MARKUP }));
  await expect(page.getByRole('alert')).toContainText(`"${MARKUP}" is not a time`);
  await page.goto(empty.at('/ui/changes', { around: 'now', window: 'soon' }));
  await expect(page.getByRole('alert')).toContainText('window');
});
