// Compares each view's requests and time to show between two clusters and many.

import { HOUR, SECOND } from '../../ui/src/lib/time';
import { expect, settled, test, type Server } from '../../ui/tests/harness';
import { pushCluster } from './estate';
import { proofs, VIEWS } from './views';

type Page = Parameters<typeof settled>[0];
type Load = Awaited<ReturnType<typeof show>>;

const SIZES = [2, Number(process.env.CLUSTERS ?? 200)];
const RUNS = Number(process.env.RUNS ?? 5);
const CHOSEN = new RegExp(process.env.VIEWS ?? '');
const SLOWDOWN_MAX = 2;
/** The data has their series already. Rules would also alert once it ends. */
const FLAGS = ['--ruler.builtin-rules=off', '--ingester.usage-interval=0'];

/** Runs in the page. Marks the frame after each change, the last of which completes the view. */
function prepare(now: number): void {
  // Some views always show the present, which would soon have no data.
  Date.now = () => now + Math.floor(performance.now());
  performance.setResourceTimingBufferSize(100_000);
  const mark = (): void => void requestAnimationFrame(() => setTimeout(() => performance.mark('shown')));
  new MutationObserver(mark).observe(document, { childList: true, subtree: true });
}

async function show(page: Page, server: Server, view: string, to: number) {
  const [name = '', search] = view.split('?');
  const times = { from: to - HOUR, to, at: name === 'incident' ? new Date(to).toISOString() : '' };
  // Discarding the previous page must not count for this one.
  await page.goto('about:blank');
  await page.goto(server.at(`/ui/${name}`, { ...Object.fromEntries(new URLSearchParams(search)), ...times }));
  await settled(page);
  expect.soft(await page.getByRole('alert').allTextContents(), `errors of ${view}`).toEqual([]);
  return page.evaluate(() => ({
    requests: performance.getEntriesByType('resource').filter(({ name }) => !name.includes('/ui/assets/'))
      .length,
    ms: Math.round(performance.getEntriesByName('shown').at(-1)?.startTime ?? NaN),
  }));
}

function report(view: string, loadsBySize: Load[][]): void {
  const requests = loadsBySize.map((loads) => Math.max(...loads.map((load) => load.requests)));
  const [few = NaN, many = NaN] = loadsBySize.map(
    (loads) => loads.sort((a, b) => a.ms - b.ms)[RUNS >> 1]?.ms,
  );
  const slowdown = Number((many / few).toFixed(2));
  console.log(JSON.stringify({ view, clusters: SIZES, requests, show_ms: [few, many], slowdown }));
  expect.soft(requests[1], `requests of ${view}`).toBeLessThanOrEqual(requests[0] ?? 0);
  expect.soft(many / few, `slowdown of ${view}`).toBeLessThanOrEqual(SLOWDOWN_MAX);
}

test('many clusters', async ({ page, start }) => {
  test.setTimeout(0);
  const end = Date.now();
  await page.addInitScript(prepare, end + 30 * SECOND);
  const backends = [];
  for (const size of SIZES) {
    const server = await start({ flags: FLAGS });
    for (let index = 0; index < size; index++) await pushCluster(server, index, end);
    backends.push({ size, server });
  }
  // Each load has its own time, so that none gets the diagnosis that was cached for another.
  let to = end;
  for (const view of VIEWS.filter((view) => CHOSEN.test(view))) {
    // The first load fills the browser's cache of scripts, and is not counted.
    for (const { size, server } of backends) {
      await show(page, server, view, to++);
      const matches = await page.locator(proofs(size)[view] ?? 'h1').count();
      expect.soft(matches, `${view} is complete with ${size} clusters`).toBeGreaterThan(0);
    }
    // The sizes take turns, so that other work on the machine slows both alike.
    const loads = backends.map((): Load[] => []);
    for (let run = 0; run < RUNS; run++)
      for (const [index, { server }] of backends.entries())
        loads[index]?.push(await show(page, server, view, to++));
    report(view, loads);
  }
});
