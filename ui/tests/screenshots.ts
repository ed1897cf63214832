// Takes screenshots of the demo at the paths in `URLS`: light at 1440 pixels and dark at 1024, unless `LOOKS` names others.

import { settled, test } from './harness';

const paths = (process.env.URLS ?? '/').trim().split(/\s+/);
const looks = (process.env.LOOKS ?? '1440-light 1024-dark').split(' ');

test('screenshots', async ({ page, demo }) => {
  for (const [index, path] of paths.entries()) {
    await page.goto(demo.url + path);
    for (const look of looks) {
      await page.setViewportSize({ width: parseInt(look), height: Number(process.env.HEIGHT ?? 900) });
      await page.emulateMedia({ colorScheme: look.endsWith('dark') ? 'dark' : 'light' });
      await settled(page);
      const file = `.cache/screenshots/${index}-${/^\/ui\/(\w+)/.exec(path)?.[1] ?? 'overview'}-${look}.png`;
      await page.screenshot({ path: file });
      console.log(file);
    }
  }
});
