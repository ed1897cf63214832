// Silent agents in the views of nodes and clusters.

import { expect, settled, test } from './harness';

test('views say what is unknown instead of healthy', async ({ page, start }) => {
  const server = await start({ flags: ['--ruler.builtin-rules=off', '--agent.host-metrics=false'] });
  const now = Date.now() - 5000;
  const gauge = (name: string, labels: Record<string, string>, value = 1) => ({
    name,
    labels,
    samples: [[now, value]] as [number, number][],
  });
  const silent = (cluster: string, scope: string, node = '') =>
    gauge('sextant_silent_since_seconds', { cluster, scope, node }, Math.floor(now / 1000) - 600);
  const nodes = ['eu', 'frozen'].flatMap((cluster) =>
    ['a', 'b'].map((node) => gauge('kube_node_info', { cluster, node: `${cluster}-${node}` })),
  );
  await server.pushMetrics([
    ...nodes,
    silent('eu', 'node', 'eu-b'),
    silent('frozen', 'objects'),
    silent('cut', 'cluster'),
    silent('cut', 'node', 'cut-a'),
    gauge('up', { cluster: 'cut', job: 'kubelet', instance: 'cut-a' }, 0),
    silent('blue', 'left'),
  ]);
  const open = async (path: string) => {
    await page.goto(server.at(path, { from: now - 3_600_000, to: now }));
    await settled(page);
  };
  const rows = (name: string) => page.getByRole('table', { name }).locator('tbody tr[aria-rowindex]');

  await open('/ui/nodes');
  await expect(rows('Nodes')).toHaveText([
    /Unknown.*cut-a.*Silent since \d/,
    /Unknown.*eu-b.*Silent since \d/,
    /Unknown.*frozen-a.*Not watched since \d/,
    /Unknown.*frozen-b.*Not watched since \d/,
    /Healthy.*eu-a/,
  ]);
  await open('/');
  await expect(page.getByRole('group', { name: 'Unhealthy nodes' })).toContainText('4 unknown');
  await open('/ui/fleet');
  for (const row of [
    /Silent.*cut.*silent since/,
    /eu.*eu-b silent since.*1 of 2/,
    /frozen.*not watched since.*0 of 2/,
    /Left.*blue.*last heard at/,
  ])
    await expect(rows('Clusters').filter({ hasText: row })).toHaveCount(1);
  await expect(rows('Clusters').filter({ hasText: /^OK/ })).toHaveCount(0);
});
