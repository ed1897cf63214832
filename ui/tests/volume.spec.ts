// The volume page: senders, unused metrics, and previews of rules.

import { eventually, expect, MARKUP, settled, test } from './harness';
import { gauge } from './objects';

const SHOP = { cluster: 'eu', namespace: 'shop' };
const LIMITS = `defaults:
  log_retention: 14d
  log_rules: [{action: redact, name: cards, regex: 'card=[0-9]+'}]
  log_retention_streams: [{selector: '{namespace="billing"}', period: 2y}]`;

for (const width of [1440, 390]) {
  test(`find the top series and who sends them, and preview rules, at ${width} pixels`, async ({
    page,
    start,
  }) => {
    const server = await start({
      flags: ['--ingester.usage-interval=1s', '--limits-file={dir}/limits'],
      files: { limits: LIMITS },
    });
    await server.pushMetrics([
      ...Array.from({ length: 40 }, (_, id) => gauge('shop_sessions', { ...SHOP, id: String(id) })),
      gauge('shop_sessions', { ...SHOP, namespace: 'other' }),
      gauge('shop_orders', SHOP),
    ]);
    await server.pushLogs(SHOP, [
      [Date.now() - 7_200_000, 'old'],
      [Date.now() - 2000, 'GET /healthz'],
      [Date.now() - 1000, `token=abc ${MARKUP}`],
    ]);
    await fetch(`${server.url}/api/v1/query?query=shop_orders`);
    await page.setViewportSize({ width, height: 900 });
    await page.goto(server.at('/ui/volume'));
    const senders = page.getByRole('region', { name: 'Who sends what' });
    await eventually(page, senders, /shop in eulogs[1-9]/);
    await senders.getByRole('row', { name: 'shop in eu metrics' }).click();
    await expect(senders).not.toContainText('other');

    const metrics = page.getByRole('region', { name: 'What nobody reads' });
    await expect(metrics).toContainText(/counted since.*shop_sessions40Unused.*shop_orders1queries/);
    await metrics.getByLabel('Only unused').click();
    await expect(metrics).not.toContainText('shop_orders');
    await metrics.getByRole('row', { name: 'shop_sessions' }).click();
    const preview = page.getByRole('region', { name: 'Preview a rule' });
    await expect(preview).toContainText(/40 of \d+ series of the last 15 minutes would be dropped/);

    const submit = async (name: string, text: string): Promise<void> => {
      await preview.getByRole('textbox', { name }).fill(text);
      await preview.getByRole('button', { name: 'Preview' }).click();
    };
    await submit(
      'Rules',
      'log_rules: [{action: drop, regex: healthz}, {action: redact, regex: abc, replacement: x}]',
    );
    await expect(preview).toContainText(/1 of 2 lines .* and 1 changed/);
    await expect(preview.locator('ins')).toContainText(`token=x ${MARKUP}`);
    await expect(preview.getByRole('region', { name: 'The resulting policy' })).toContainText(
      /With all rules, 1 of 2 lines.*Default.*billing.*Default.*cards.*New.*healthz.*2 weeks/,
    );

    await preview.getByRole('tab', { name: 'Expire' }).click();
    await submit('Selector', '{namespace=');
    await expect(preview).toContainText('invalid parameter "selector"');
    await submit('Selector', 'shop_sessions');
    await expect(preview).toContainText(/0 of [\d,]+ matching samples/);
    await preview.getByLabel('Signal').selectOption('logs');
    await preview.getByLabel('Period').fill('1h');
    await submit('Selector', '{namespace="shop"}');
    await page.reload();
    await expect(preview).toContainText(
      /kept 1 hour.*1 of 3 matching lines would expire now.*shop in eu.*overrides.*log_retention_streams.*shop.*billing/s,
    );

    // Neither the page nor a preview counts as a read.
    await expect(metrics).toContainText('shop_sessions40Unused');
    await settled(page);
    await expect(metrics.getByText('Unused', { exact: true }).first()).toBeVisible();
    for (const table of await page.getByRole('table').all()) {
      expect(await table.evaluate((element) => element.getBoundingClientRect().right)).toBeLessThanOrEqual(
        width,
      );
    }
  });
}

test('a preview warns of a rule that does less than it says', async ({ page, start }) => {
  const server = await start();
  await server.pushLogs(SHOP, [[Date.now() - 1000, 'line']]);
  const rules = `log_rules:
  - {action: drop, selector: '{__meta_kubernetes_pod_label_app_kubernetes_io_component="web"}'}
  - {action: redact, selector: '{tier="web"}', regex: abc}`;
  const preview = page.getByRole('region', { name: 'Preview a rule' });
  for (const width of [1440, 390]) {
    await page.setViewportSize({ width, height: 900 });
    await page.goto(server.at('/ui/volume', { rules }));
    await expect(preview).toContainText(/log_rules .* drops nothing, because.*No examined row .* "tier"\./);
    expect(await preview.evaluate((element) => element.scrollWidth)).toBeLessThanOrEqual(width);
  }
  await page.goto(server.at('/ui/volume', { rule: 'expire', of: 'logs', selector: '{namespace="none"}' }));
  await expect(preview).toContainText('The selector matches no stored row.');
});

test('a team sees its own volume, unused metrics and previews', async ({ page, start }) => {
  const tokens = { team: 'token-of-the-team-0000001', agent: 'token-of-the-agent-000001' };
  const auth = `credentials:
  - {name: team, token_file: team, tenants: "*", rights: [read], scope: [{namespace: shop}]}
  - {name: agent, token_file: agent, tenants: "*", rights: [write]}`;
  const server = await start({
    flags: ['--ingester.usage-interval=1s', '--auth.file={dir}/auth'],
    files: { ...tokens, auth },
  });
  const series = ['shop', 'vault'].map((namespace) => gauge(`${namespace}_orders`, { ...SHOP, namespace }));
  await server.pushMetrics(series, { Authorization: `Bearer ${tokens.agent}` });
  await page.setExtraHTTPHeaders({ Authorization: `Bearer ${tokens.team}` });
  await page.goto(server.at('/ui/volume', { rule: 'expire', selector: '{cluster="eu"}', period: '1ms' }));
  const main = page.getByRole('main');
  await eventually(page, main, /shop in eumetrics.*shop_orders1Unused.*would expire now.*only your scope/);
  await expect(main).not.toContainText('vault');
});

test('totals by team, the stored bytes, and the size at full retention', async ({ page, start }) => {
  const server = await start({
    flags: ['--ingester.usage-interval=1s', '--limits-file={dir}/limits'],
    files: { limits: 'defaults: {log_retention: 10d}' },
  });
  const now = Date.now();
  await server.pushMetrics(
    ['shop', 'cart'].map((namespace) =>
      gauge('sextant:namespace_team:info', { ...SHOP, namespace, team: MARKUP }),
    ),
  );
  for (const namespace of ['shop', 'cart', 'other']) {
    await server.pushLogs({ ...SHOP, namespace }, [
      [now - 6 * 3_600_000, 'a'.repeat(100_000)],
      [now, 'b'.repeat(100_000)],
    ]);
  }
  await fetch(`${server.url}/api/v1/admin/flush`, { method: 'POST' });
  const usage = (await (await fetch(`${server.url}/api/v1/usage`)).json()) as {
    data: { signals: { signal: string; storedBytes: number; storedBytesPerDay: number }[] }[];
  };
  const logs = usage.data[0]?.signals.find(({ signal }) => signal === 'logs');
  expect(logs?.storedBytes).toBeLessThan(60_000);
  expect((logs?.storedBytesPerDay ?? 0) / (logs?.storedBytes ?? 1)).toBeCloseTo(4, 1);

  await page.goto(server.at('/ui/volume'));
  const teams = page.getByRole('region', { name: 'Teams' });
  await eventually(page, teams, /No team.*3\d(\.\d+)?%/);
  await expect(teams.getByRole('row').nth(1)).toContainText(MARKUP);
  await expect(teams.getByRole('row').nth(1)).toContainText(/6\d(\.\d+)?%/);
  const storage = page.getByRole('region', { name: 'Storage' });
  await expect(storage.getByRole('row', { name: /^logs/ })).toContainText(/KiB.*KiB10d.*[KM]iB/);
});
