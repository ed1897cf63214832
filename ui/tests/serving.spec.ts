// The server's side of the UI. These tests need the embedded build, so they do not work with `SEXTANT_UI_DIST`.

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { expect, param, samples, test } from './harness';
import { BINARY } from './harness/server';

const HTML = { Accept: 'text/html' };

test('files have validators, compression and a strict CSP', async ({ request, empty }) => {
  for (const path of ['/', '/ui/dashboards/a/b', '/ui/changes', '/ui/assets/main.js']) {
    const headers = (await request.get(empty.at(path), { headers: HTML })).headers();
    expect(headers['content-security-policy']).toContain("default-src 'none'");
    expect(headers['content-security-policy']).not.toContain('unsafe');
    expect(headers['x-content-type-options']).toBe('nosniff');
    expect(headers['content-encoding']).toBe(path.endsWith('.js') ? 'gzip' : undefined);
    const again = await request.get(empty.at(path), {
      headers: { ...HTML, 'If-None-Match': headers.etag ?? '' },
    });
    expect(again.status()).toBe(304);
  }
  expect((await request.get(empty.at('/ui/assets/..%2Findex.html'))).status()).toBe(404);
  expect(await (await request.get(empty.at('/ui/assets/licenses.txt'))).text()).toContain('uplot');
  const probe = await request.get(empty.at('/'), { headers: { Accept: 'application/json' } });
  expect(await probe.json()).toHaveProperty('version.number');
});

for (const proxy of ['strips', 'keeps']) {
  test(`views and the links of alerts work behind a prefix that the proxy ${proxy}`, async ({
    page,
    start,
  }) => {
    const server = await start(
      proxy === 'strips' ? { prefix: '/a/ui' } : { flags: ['--ruler.external-url={url}/a/ui'] },
    );
    const base = proxy === 'strips' ? server.url : `${server.url}/a/ui`;
    const outside: string[] = [];
    page.on('request', (request) => void (request.url().startsWith(base) || outside.push(request.url())));

    await page.goto(`${base}/graph?g0.expr=${encodeURIComponent('vector(40) + 2')}&g0.tab=1`);
    await expect(page.getByRole('cell', { name: '42', exact: true })).toBeVisible();
    await page.getByRole('navigation').getByRole('link', { name: 'Overview' }).click();
    await expect(page).toHaveURL(`${base}/`);
    for (const [link, landing] of [
      [proxy === 'keeps' ? '' : '/ui', '/'],
      ['/graph?g0.expr=SELECT+1&g0.tab=1&language=sql', '/ui/sql?query=SELECT+1'],
      ['/alertmanager/#/alerts?receiver=on%20call', '/ui/alerts?receiver=on+call'],
      ['/ui/dashboards/a/b/', '/ui/dashboards/a/b/'],
    ]) {
      await page.goto(base + link);
      await expect(page.getByRole('navigation', { name: 'Main' })).toBeVisible();
      await expect(page).toHaveURL(base + landing);
    }
    expect(outside).toEqual([]);
  });
}

test('sign-in and tenants follow the credentials', async ({ page, context, request, start }) => {
  const [reader, operator, password] = [
    'token-of-the-reader-00001',
    'token-of-the-operator-001',
    'pässword: of ada',
  ];
  const sha = (token: string): string => createHash('sha256').update(token).digest('hex');
  const credentials = `credentials:
  - {name: reader, token_sha256: "${sha(reader)}", tenants: [a, b], rights: [read]}
  - {name: operator, token_sha256: "${sha(operator)}", tenants: "*", rights: [read, write]}
  - {name: ada, user: ada, ${execFileSync(BINARY, ['hash-password'], { input: password }).toString().trim()}, tenants: [b], rights: [read]}`;
  const server = await start({
    flags: ['--multi-tenancy', '--auth.file={dir}/auth.yaml'],
    files: { 'auth.yaml': credentials },
  });
  for (const tenant of ['a', 'b', 'c']) {
    const headers = { Authorization: `Bearer ${operator}`, 'X-Scope-OrgID': tenant };
    await server.pushMetrics(
      [{ name: 'owned', labels: { by: tenant }, samples: samples(1, () => 1) }],
      headers,
    );
  }
  expect((await request.get(server.at('/api/v1/labels'))).headers()['www-authenticate']).toContain('Basic');
  const signIn = async (fields: Record<string, string>): Promise<void> => {
    for (const [label, text] of Object.entries(fields))
      await page.getByLabel(label, { exact: true }).fill(text);
    await page.getByRole('button', { name: 'Sign in' }).click();
  };
  const owners = page.getByRole('button', { name: /^by=/ });
  const tenants = page.getByRole('combobox', { name: 'Tenant' });

  await page.goto(server.at('/'));
  await expect(page.getByRole('heading', { name: 'Sign in' })).toBeVisible();
  await page.goto(server.at('/ui/metrics', { query: 'owned', tab: 'table' }));
  await signIn({ User: 'ada', Password: 'wrong' });
  await expect(page.getByRole('alert')).toHaveText('The user or password is wrong.');
  await signIn({ Password: password });
  await expect(owners).toHaveText(['by=b']);
  await page.getByRole('button', { name: 'Sign out' }).click();

  await page.getByRole('tab', { name: 'Token' }).click();
  await signIn({ Token: reader });
  await expect(tenants.getByRole('option')).toHaveText(['a', 'b']);
  await tenants.selectOption('a');
  await expect(owners).toHaveText(['by=a']);
  expect(param(page, 'tenant')).toBe('a');

  // A WebSocket gets the credential and tenant as subprotocols.
  const opens = (tenant: string) =>
    page.evaluate(
      (offers) =>
        new Promise((done) => {
          const socket = new WebSocket(`ws://${location.host}/loki/api/v1/tail?query={a="b"}`, offers);
          [socket.onopen, socket.onerror] = [() => done(true), () => done(false)];
        }),
      [
        'sextant',
        ...Object.entries({ authorization: `Bearer ${reader}`, tenant }).map(
          ([name, value]) => `sextant.${name}.${Buffer.from(value).toString('base64url')}`,
        ),
      ],
    );
  expect(await opens('a')).toBe(true);

  const second = await context.newPage();
  await second.goto(server.at('/ui/metrics', { query: 'owned', tenant: 'c' }));
  await expect(second.getByRole('alert')).toContainText('tenant');
  await second.getByRole('button', { name: 'Sign out' }).click();
  await expect(page.getByRole('heading', { name: 'Sign in' })).toBeVisible();
  expect(
    await page.evaluate(() => JSON.stringify([localStorage, sessionStorage, document.cookie])),
  ).not.toContain(reader);
});

test('pages of other origins cannot change state', async ({ page, request, start, empty }) => {
  const server = await start({ flags: ['--http.admin-api', '--http.cors-origin=https://allowed\\.example'] });

  // A real form, on a page of another port.
  await page.goto(empty.at('/runbooks/PodCrashLooping'));
  const posted = page.waitForResponse(/jsonline/);
  await page.evaluate((action) => {
    const form = Object.assign(document.createElement('form'), {
      action,
      method: 'POST',
      enctype: 'text/plain',
    });
    document.body.appendChild(form).submit();
  }, server.at('/insert/jsonline'));
  expect((await posted).status()).toBe(403);

  const foreign = 'https://other.example';
  const senders: [Record<string, string>, boolean][] = [
    [{ Origin: foreign, 'Sec-Fetch-Site': 'cross-site' }, true],
    [{ 'Sec-Fetch-Site': 'same-site' }, true],
    [{ Origin: foreign }, true],
    [{ Origin: 'null' }, true],
    [{}, false],
    [{ Origin: server.url }, false],
    [{ Origin: foreign, 'X-Forwarded-Host': 'other.example' }, false],
    [{ Origin: foreign, 'Sec-Fetch-Site': 'same-origin' }, false],
    [{ Origin: 'https://allowed.example', 'Sec-Fetch-Site': 'cross-site' }, false],
  ];
  const writes = `POST /api/v1/dashboards,DELETE /api/v1/dashboards/a,POST /alertmanager/api/v2/silences,POST /api/v1/push,POST /v1/logs,
    POST /prometheus/config/v1/rules/a,POST /loki/api/v1/push,POST /_bulk,POST /ingest,POST /api/v1/admin/flush,PUT /-/reload`;
  for (const [headers, isForeign] of senders) {
    for (const route of [...writes.split(/,\s*/), 'POST /api/v1/query']) {
      const [method, path = ''] = route.split(' ');
      const text = await (await request.fetch(server.at(path), { method, headers })).text();
      expect(text.includes('this origin is not allowed'), `${route} ${JSON.stringify(headers)}`).toBe(
        isForeign && writes.includes(route),
      );
    }
  }
});
