import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { eventually, expect, MARKUP, samples, test } from './harness';
import { signedIn } from './harness/auth';
import { freePort } from './harness/server';
import { gauge } from './objects';

const open = (page: Page, name: string) => page.getByRole('tab', { name }).click();

test('one process shows its agents, targets, usage and blocks', async ({ page, start }) => {
  const closed = `127.0.0.1:${await freePort()}`;
  const scraping = (job: string) => ({
    'scrape.yml': JSON.stringify({
      scrape_configs: [
        {
          job_name: job,
          scrape_interval: '1s',
          params: { key: ['hidden'] },
          static_configs: [{ targets: [closed] }],
        },
      ],
    }),
  });
  const flags = ['--agent.scrape-config={dir}/scrape.yml', '--agent.host-metrics=false'];
  const server = await start({ flags: [...flags, '--http.admin-api'], files: scraping(MARKUP) });
  await page.goto(server.at('/ui/status'));
  await expect(page.getByRole('group', { name: 'This process' })).toContainText('Ready');
  await expect(page.getByRole('group', { name: 'Version' })).toContainText(/\d+\.\d+/);
  await expect(page.getByRole('region', { name: 'Listeners' })).toContainText('HTTP127.0.0.1:');
  await expect(page.getByText('All roles run in this process')).toBeVisible();
  await open(page, 'Agents');
  await expect(page.getByText('No agent has reported')).toBeVisible();

  const own = [`--agent.url=${server.url}`, '--agent.node-name=edge', '--agent.host-interval=1s'];
  await start({ role: 'agent', flags: [...flags, ...own], files: scraping('remote') });
  const gone = { job: 'sextant-agent', cluster: MARKUP, instance: 'gone', mode: 'node' };
  const scraped = { job: 'sextant-agent', instance: '10.0.0.3:9012' };
  await server.pushMetrics([
    { name: 'sextant_agent_build_info', labels: gone, samples: [[Date.now() - 1_200_000, 1]] },
    { name: 'sextant_agent_build_info', labels: scraped, samples: [[Date.now(), 1]] },
  ]);
  await eventually(page, page.getByRole('row', { name: /edge/ }), 'okhost');
  await expect(page.getByRole('row', { name: scraped.instance })).toHaveCount(0);
  await expect(page.getByRole('row', { name: /gone/ })).toContainText(`${MARKUP}silent`);

  await open(page, 'Scrape targets');
  const remote = page.getByRole('row', { name: /remote/ });
  await eventually(page, remote, /down.*refused/);
  await expect(remote).not.toContainText('hidden');
  await page.getByRole('cell', { name: MARKUP }).click();
  await expect(page.getByRole('dialog').getByRole('alert')).toContainText('refused');
  await page.keyboard.press('Escape');

  await open(page, 'Usage');
  await expect(page.getByRole('row', { name: /Active series/ })).toContainText('max_active_series');
  await server.post('/api/v1/admin/flush', '');
  await open(page, 'Storage');
  await expect(
    page
      .getByRole('row', { name: /metrics/ })
      .getByRole('cell')
      .nth(4),
  ).toHaveText(/^[1-9]/);
});

test('a credential for one tenant sees only that', async ({ page, start }) => {
  const { server, admin } = await signedIn(page, start);
  for (const tenant of ['a', 'b'])
    await server.pushMetrics(
      [{ name: 'up', labels: { job: `job-${tenant}` }, samples: samples(1, () => 1) }],
      admin(tenant),
    );
  await page.goto(server.at('/ui/status'));
  await expect(page.getByText('Members, shards and listeners are not shown')).toBeVisible();
  await expect(page.getByRole('group', { name: 'Version' })).toContainText(/\d+\.\d+/);
  await open(page, 'Scrape targets');
  await expect(page.locator('tbody tr')).toHaveText([/job-a/]);
  await open(page, 'Usage');
  await expect(page.getByRole('heading', { level: 2 })).toHaveText(['Usage of a']);
  await expect(
    page
      .getByRole('row', { name: /Active series/ })
      .getByRole('cell')
      .nth(1),
  ).toHaveText('1');

  await page.setExtraHTTPHeaders({ Authorization: admin('a').Authorization });
  await page.reload();
  await page.getByRole('table', { name: 'Tenants' }).getByRole('cell', { name: 'b', exact: true }).click();
  await expect(page.getByRole('heading', { name: 'Usage of b' })).toBeVisible();
});

test('a cluster shows its groups, what it has lost, and which roles a process lacks', async ({
  page,
  start,
}) => {
  const store = mkdtempSync(join(tmpdir(), 'sextant-ui-'));
  process.once('exit', () => rmSync(store, { recursive: true }));
  const addresses = (await Promise.all([0, 1, 2, 3, 4].map(freePort))).map((port) => `127.0.0.1:${port}`);
  const member = (role: string, index: number) =>
    start({
      role,
      flags: [
        `--object-store=file://${store}`,
        `--cluster.peers=${addresses.slice(0, 3).join()}`,
        `--cluster.listen=${addresses[index]}`,
        `--cluster.node-name=${role}-${index}`,
        `--cluster.zone=z${index}`,
        '--ingester.shards=2',
      ],
    });
  const [querier, ingester, second, last] = await Promise.all([
    member('querier', 3),
    member('ingester', 0),
    member('ingester', 1),
    member('ingester', 2),
    member('ruler', 4),
  ]);
  await page.goto(querier.at('/ui/status'));
  await eventually(page, page.getByRole('group', { name: 'Shards with a leader' }), '2 of 2');
  await eventually(page, page.getByRole('table', { name: 'Members' }), /(ingesteractive.*){3}querier-3/);
  const groups = page.getByRole('table', { name: 'Raft groups' });
  const survives = page.getByRole('group', { name: "Survives a zone's loss" });
  const whole = ['metadata', 'alerting', 'shard 0', 'shard 1'].map((name) => `${name}ingester-.3 of 3`);
  await eventually(page, groups, new RegExp(whole.join('.*')));
  await eventually(page, survives, 'Yes');

  await page.goto(querier.at('/ui/alerts'));
  await expect(page.getByRole('status')).toContainText('does not run the ruler');
  await page.goto(ingester.at('/ui/alerts'));
  await expect(page.getByText('This process does not run the ruler')).toBeVisible();

  await last.stop();
  await page.goto(ingester.at('/ui/status'));
  await expect(page.getByRole('group', { name: 'Ingesters that respond' })).toContainText('2 of 3');
  await expect(groups).toContainText(/(2 of 3ingester-2 · unreachable.*){4}/);
  await expect(survives).toContainText(/No$/);
  const finding = (hasText: RegExp) => page.getByRole('alert').filter({ hasText });
  await expect(finding(/lost zone z2.*ingester-2/).locator('code')).toHaveText('sextant status');

  await second.stop();
  await page.reload();
  await expect(groups).toContainText(/(no majority.*){4}/);
  await expect(finding(/no majority for metadata, alerting/).locator('code')).toHaveText(
    'sextant cluster recover',
  );
});

test('probes that could not load are named where their data is missing', async ({ page, start }) => {
  const server = await start();
  const gauge = (name: string, instance: string, value: number, more = {}) => ({
    name: `sextant_agent_${name}`,
    labels: { job: 'sextant-agent', mode: 'node', instance, ...more },
    samples: samples(2, () => value),
  });
  await server.pushMetrics([
    gauge('build_info', 'old', 1),
    gauge('ebpf_failed', 'old', 1, { feature: 'tracing' }),
    gauge('ebpf_failed', 'old', 0, { feature: 'profiling' }),
    gauge('ebpf_failed', MARKUP, 1, { feature: 'profiling' }),
  ]);
  const [tracing, profiling] = [
    'tracing could not load on old,',
    `profiling could not load on ${MARKUP}, so`,
  ];
  const views = { traces: [tracing], map: [tracing], profiles: [profiling], status: [tracing, profiling] };
  for (const [view, texts] of Object.entries(views)) {
    await page.goto(server.at(`/ui/${view}`));
    const notices = page.locator('.notice', { hasText: 'eBPF' });
    await expect(notices).toContainText(texts);
    await expect(notices).toHaveCount(texts.length);
  }
  await open(page, 'Agents');
  await expect(page.getByRole('row', { name: 'old' })).toContainText('eBPF failed');
});

test('objects of all clusters show their worst verdict', async ({ page, start }) => {
  const server = await start({});
  const probe = { kind: 'Probe', namespace: 'shop', name: 'front' };
  await server.pushMetrics(
    [
      { cluster: 'us', status: 'used' },
      { cluster: 'eu', status: 'used' },
      { cluster: 'eu', status: 'partly_used', reason: MARKUP },
    ].map(({ reason = '', ...labels }) =>
      gauge('sextant_agent_object_status', { ...probe, ...labels, reason }),
    ),
  );
  const [apiVersion, kind, metadata] = [
    'monitoring.coreos.com/v1',
    'PrometheusRule',
    { namespace: 'shop', name: 'typo', uid: '1' },
  ];
  const spec = { groups: [{ name: 'g', rules: [{ alert: 'Broken', expr: 'up ==' }] }] };
  const version = {
    id: { api_version: apiVersion, kind, ...metadata },
    action: 'listed',
    resource_version: '1',
    time: Date.now() * 1e6,
    object: JSON.stringify({ apiVersion, kind, metadata, spec }),
  };
  await server.post('/api/v1/kubernetes/upload', { cluster: 'eu', versions: [version] });
  await page.goto(server.at('/ui/status?tab=objects'));
  await eventually(page, page.getByRole('row', { name: /typo/ }), /rejected.*Broken/);
  await expect(page.getByRole('row', { name: /front/ })).toHaveText([/^partly usedProbeeu/, /^usedProbeus/]);
  await expect(page.getByText('are missing')).toBeHidden();
  await page.getByRole('cell', { name: MARKUP }).click();
  await expect(page.getByRole('dialog')).toContainText(MARKUP);
});
