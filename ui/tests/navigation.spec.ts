// The menu, and the chosen cluster and namespace on the way through it.

import type { Page } from '@playwright/test';
import { expect, MARKUP, param, settled, test } from './harness';
import { gauge } from './objects';

const menu = (page: Page) => page.getByRole('navigation', { name: 'Main' });
const entries = (page: Page) => menu(page).locator('.navigation-section').getByRole('link');
const note = (page: Page) => page.getByRole('note', { name: 'Chosen place' });
const choice = (page: Page) => [param(page, 'cluster'), param(page, 'namespace')];

async function open(page: Page, title: string): Promise<void> {
  await menu(page).getByRole('link', { name: title, exact: true }).click();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(title);
}

/** The path, key and title of each view, and its entry in the menu if that is another. */
const VIEWS = [
  ['overview', 'o', 'Overview'],
  ['search', '/', 'Search', ''],
  ['alerts', 'a', 'Alerts'],
  ['objectives', 'b', 'Objectives', 'Workloads'],
  ['changes', 'c', 'Changes'],
  ['dashboards', 'd', 'Dashboards'],
  ['fleet', 'f', 'Fleet', 'Overview'],
  ['workloads', 'w', 'Workloads'],
  ['nodes', 'n', 'Nodes'],
  ['map', 'v', 'Service map'],
  ['metrics', 'm', 'Metrics'],
  ['logs', 'l', 'Logs'],
  ['traces', 't', 'Traces'],
  ['profiles', 'p', 'Profiles'],
  ['sql', 'q', 'SQL'],
  ['volume', 'u', 'Volume', 'Status'],
  ['status', 's', 'Status'],
] as const;

test('every link and shortcut opens its view, and so do at most two clicks', async ({ page, empty }) => {
  const isAt = (title: string) => expect(page).toHaveTitle(`${title} · Sextant`);
  for (const [path, , title, entry = title] of VIEWS) {
    await page.goto(empty.at(`/ui/${path}`, { from: 'now-3h' }));
    await isAt(title);
    await expect(menu(page).locator('[aria-current]')).toHaveText(entry ? [entry] : []);
  }
  await expect(entries(page)).toHaveCount(13);
  for (const [, key, title] of VIEWS) {
    await menu(page).getByRole('link').first().focus();
    await page.keyboard.type(`g${key}`);
    await isAt(title);
    // Search takes the focus once it has loaded.
    if (key === '/') await expect(page.getByRole('searchbox')).toBeFocused();
  }
  for (const [, , title, entry = title] of VIEWS) {
    if (entry) await open(page, entry);
    if (entry !== title) await page.locator('.page-header').getByRole('link', { name: title }).click();
    await isAt(title);
  }
  expect(param(page, 'from')).toBe('now-3h');
});

test('a phone reaches Workloads and Logs with one tap, and the others with two', async ({ page, empty }) => {
  await page.setViewportSize({ width: 320, height: 640 });
  await page.goto(empty.at('/'));
  await expect(entries(page)).toHaveText(['Overview', 'Alerts', 'Workloads', 'Logs']);
  await expect(page.getByRole('link', { name: 'Search', exact: true })).toBeInViewport({ ratio: 1 });
  await page.getByRole('button', { name: 'More' }).click();
  await expect(entries(page)).toHaveCount(13);
  for (const link of await entries(page).all()) await expect(link).toBeInViewport({ ratio: 1 });
  await expect(page.getByRole('button', { name: 'Dark theme' })).toBeInViewport({ ratio: 1 });
  await open(page, 'Status');
  await expect(entries(page)).toHaveCount(4);
  for (const link of await entries(page).all()) await expect(link).toBeInViewport({ ratio: 1 });
  await page.keyboard.press('?');
  await expect(page.getByRole('dialog', { name: 'Keyboard shortcuts' })).toBeVisible();
});

test.describe('the chosen place', () => {
  const PLACES = [
    ['north', 'dock'],
    ['north', MARKUP],
    ['south', 'dock'],
  ] as const;
  test.beforeAll(async ({ server }) => {
    for (const [index, [cluster, namespace]] of PLACES.entries()) {
      const [name, start] = [`crane${index}`, Date.now() - 30_000];
      const pod = { cluster, namespace, pod: `${name}-0`, node: cluster };
      const resource = { 'k8s.cluster.name': cluster, 'k8s.namespace.name': namespace };
      const ids = { traceId: `c${index}`.repeat(16), spanId: '01'.repeat(8) };
      await server.pushMetrics([
        gauge('kube_node_info', { cluster, node: cluster }),
        gauge('kube_pod_info', { ...pod, created_by_kind: 'StatefulSet', created_by_name: name }),
        gauge('kube_pod_status_phase', { ...pod, phase: 'Running' }),
        gauge('kube_statefulset_replicas', { cluster, namespace, statefulset: name }),
      ]);
      await server.pushLogs({ ...pod, workload: name }, [[start, `hoisted by ${name}`]]);
      await server.pushSpans([{ ...ids, service: name, name: 'hoist', start, durationMs: 5, resource }]);
    }
  });

  test('follows through the menu, and each view applies it or says that it does not', async ({
    page,
    server,
  }) => {
    await page.goto(server.at('/ui/workloads'));
    await page.getByRole('combobox', { name: 'Cluster' }).selectOption('north');
    await page.getByRole('combobox', { name: 'Namespace' }).selectOption('dock');
    for (const [, , title, entry = title] of VIEWS) {
      if (entry) await open(page, entry);
      if (entry !== title) await page.locator('.page-header').getByRole('link', { name: title }).click();
      await expect(page).toHaveTitle(`${title} · Sextant`);
      expect(choice(page), title).toEqual(['north', 'dock']);
      // Either a filter shows the value, or the note does.
      for (const [part, value] of Object.entries({ cluster: 'north', namespace: 'dock' })) {
        const filter = page.getByRole('combobox', { name: part }).locator('option:checked');
        await expect(filter.or(note(page)).filter({ hasText: value }), title).toHaveCount(1);
      }
    }
    await open(page, 'Nodes');
    await expect(page.locator('tbody').getByRole('link')).toHaveText(['north']);
    await expect(note(page)).toContainText('The chosen namespace dock does not apply here.');
    await note(page).getByRole('button', { name: 'Clear' }).click();
    expect(choice(page)).toEqual(['north', null]);
  });

  test('is not replaced by the place of a workload or the namespace of a rule', async ({ page, server }) => {
    await page.goto(server.at('/ui/workloads', { cluster: 'south' }));
    await page.getByRole('link', { name: 'crane2' }).click();
    await expect(page).toHaveTitle('crane2 · Sextant');
    await expect(note(page)).toBeHidden();
    await page.reload();
    await open(page, 'Alerts');
    expect(choice(page)).toEqual(['south', null]);

    await page.goto(server.at('/ui/workloads', { cluster: 'south', namespace: 'dock', name: 'crane2' }));
    await open(page, 'Changes');
    expect(choice(page)).toEqual([null, null]);

    await page.goto(server.at('/ui/incident', { id: '1', chosenCluster: 'south' }));
    await expect(page).toHaveTitle('Incident · Sextant');
    await settled(page);
    await expect(note(page)).toBeHidden();
    await open(page, 'Changes');
    expect(choice(page)).toEqual(['south', null]);

    await page.goto(server.at('/ui/logs', { query: '{workload="crane0"}', namespace: 'dock' }));
    await page.getByRole('link', { name: 'Create rule' }).click();
    await expect(page.getByRole('textbox', { name: 'Namespace' })).toHaveValue('');
    await page.getByRole('textbox', { name: 'Namespace' }).fill('my-rules');
    await open(page, 'Workloads');
    expect(choice(page)).toEqual([null, 'dock']);
  });

  test('narrows a query on request', async ({ page, server }) => {
    const results = {
      'logs?query=hoisted': page.getByRole('list', { name: 'Log lines' }).getByRole('listitem'),
      'traces?query=hoist': page.getByRole('table', { name: 'Traces' }).getByRole('link'),
      'metrics?tab=table&query=kube_statefulset_replicas{statefulset=~"crane."}': page.locator('tbody tr'),
    };
    for (const [link, rows] of Object.entries(results)) {
      await page.goto(`${server.url}/ui/${link}&cluster=north&namespace=${encodeURIComponent(MARKUP)}`);
      await expect(rows).toHaveCount(3);
      await expect(note(page)).toContainText(`cluster north and namespace ${MARKUP} do not apply`);
      await page.getByRole('button', { name: 'Add to the query' }).click();
      await expect(rows).toHaveText([/crane1/]);
      await expect(note(page)).toBeHidden();
    }
  });
});

test('the time range and the refresh share one row on a phone', async ({ page, empty }) => {
  await page.setViewportSize({ width: 360, height: 700 });
  const days = { from: Date.UTC(2026, 0, 1, 10), to: Date.UTC(2026, 0, 3, 12) };
  for (const range of [{ from: 'now-15m', to: 'now' }, days]) {
    await page.goto(empty.at('/ui/workloads', range));
    await settled(page);
    const [time, refresh] = [
      await page.getByRole('group', { name: 'Time' }).boundingBox(),
      await page.getByLabel('Auto-refresh').boundingBox(),
    ];
    expect([time?.y, time?.height]).toEqual([refresh?.y, refresh?.height]);
    expect((refresh?.x ?? NaN) + (refresh?.width ?? NaN)).toBeLessThanOrEqual(360);
  }
});
