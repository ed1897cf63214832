// `key:value`, `key=value` and `-word`, against a naive search and against what a row shows.

import { linesWithWords, spansWithWords } from '../src/lib/search';
import { summaryOf } from '../src/views/logs/structured';
import { expect, MARKUP, test } from './harness';
import { random } from './random';

const hex = (n: number, length = 32): string => n.toString(16).padStart(length, 'a');
const FLAGS = { flags: ['--http.admin-api'] };

function picker(): <T>(all: T[]) => T {
  const next = random(Number(process.env.SEED ?? 1));
  return <T>(all: T[]) => all[next(all.length)] as T;
}

/** The numbers of the lines and of the traces that a text finds. Row `n` is at `time + n`. */
function find(
  server: { at: (path: string, params: Record<string, string>) => string },
  time: number,
  text: string,
): Promise<number[][]> {
  const urls = [
    server.at('/loki/api/v1/query_range', { query: linesWithWords(text), limit: '500' }),
    server.at('/tempo/api/search', { q: spansWithWords(text), limit: '500' }),
  ];
  return Promise.all(
    urls.map(async (url) => {
      const response = await fetch(url);
      const body = await response.text();
      expect(response.status, `${text}: ${body}`).toBe(200);
      return Array.from(new Set(body.match(/(?<=")\d{13}(?=0{6}")/g)), (ms) => Number(ms) - time).sort(
        (a, b) => a - b,
      );
    }),
  );
}

test('fields and exclusions find the same rows as a naive search, in memory and in blocks', async ({
  start,
}) => {
  test.slow();
  const [server, pick, time] = [await start(FLAGS), picker(), Date.now() - 60_000];
  // None is a part of another, so lines and spans have the same answer.
  const words = [
    'pool',
    'Refused',
    'db:5432',
    'https://a.b/c?d=e',
    '12:30:59',
    '--dry-run',
    '-42',
    '[::1]:80',
  ];
  const values = [81212786, 81212787, 'Ab12xY', 'Ann Lee', 'MÜLLER', '10.0.0.7', hex(7), 'a|b`c}'];
  const rows = Array.from({ length: 60 }, (_, n) => ({
    n,
    service: pick(['checkout', 'till']),
    level: pick(['error', 'info']),
    message: [pick(words), pick(words)],
    fields: { order: pick(values), user: pick(values) },
  }));
  for (const { n, service, level, message, fields } of rows) {
    const all = { level, msg: message.join(' '), ...fields };
    const logfmt = Object.entries(all).map(([key, value]) => `${key}=${JSON.stringify(value)}`);
    const metadata = { detected_level: level, order: String(fields.order), user: String(fields.user) };
    const line = pick([JSON.stringify(all), logfmt.join(' '), all.msg]);
    await server.pushLogs({ service_name: service }, [[time + n, line, line === all.msg ? metadata : {}]]);
    const ids = { traceId: hex(0x100 + n), spanId: hex(1, 16) };
    await server.pushSpans([
      {
        ...ids,
        service,
        name: all.msg,
        start: time + n,
        durationMs: 1,
        error: level === 'error',
        attributes: fields,
      },
    ]);
  }

  type Term = [typed: string, holds: (row: (typeof rows)[number]) => boolean];
  const term = (): Term => {
    const [key, value, word] = [pick(['order', 'user'] as const), pick(values), pick(words)];
    const written = pick([String(value), String(value).toUpperCase()]).replace(/.* .*/, '"$&"');
    const [typed, holds] = pick<Term>([
      [word, (row) => row.message.includes(word)],
      [`"${word}"`, (row) => row.message.includes(word)],
      [key + pick([':', '=']) + written, (row) => row.fields[key] === value],
      ['level:error', (row) => row.level === 'error'],
      ['Service=Checkout', (row) => row.service === 'checkout'],
    ]);
    return /^[a-z"]/i.test(typed) && pick([true, false, false])
      ? [`-${typed}`, (row) => !holds(row)]
      : [typed, holds];
  };
  for (let round = 0; round < 160; round++) {
    if (round === 80) await server.post('/api/v1/admin/flush', '');
    const terms = Array.from({ length: pick([1, 2, 3]) }, term);
    const text = terms.map(([typed]) => typed).join(' ');
    const expected = rows.filter((row) => terms.every(([, holds]) => holds(row))).map(({ n }) => n);
    expect(await find(server, time, text), text).toEqual([expected, expected]);
  }
});

test('a row and each of its fields can be pasted back, in memory and in blocks', async ({ start }) => {
  test.slow();
  const [server, pick, time] = [await start(FLAGS), picker(), Date.now() - 60_000];
  const keys = ['order', 'orderId', 'http.status', 'x-id', '@t', 'größe', 'my key', '2fa', 'a:b'];
  const texts = [
    'ls -l failed',
    'a - b',
    'x: y',
    '/a/b?c=d&e',
    'C:\\new',
    'say "hi" now',
    '"q"',
    'Ж🙂',
    '-v',
    'a\nb',
    '"} | x',
    '{{ . }}`',
    MARKUP,
  ];
  const values = [
    ...texts,
    '',
    81212786,
    -1.5,
    1e21,
    true,
    null,
    [],
    {},
    [1, 'é b'],
    [{ a: 1 }],
    { in: { id: 7 } },
  ];
  const ascii = (json: string): string =>
    json.replace(/[^ -~]|[<>&]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
  const rows = Array.from({ length: 60 }, (_, n) => {
    const fields = { [pick(keys)]: pick(values), [pick(keys)]: pick(values) };
    const json = JSON.stringify(
      { msg: pick(texts), error: pick(['', ...texts]), ...fields },
      null,
      pick([0, 1]),
    ).replaceAll('\n', '');
    return { n, fields, line: pick([json, ascii(json), json.replaceAll('/', '\\/')]) };
  });
  await server.pushLogs(
    { app: 'x' },
    rows.map(({ n, line }) => [time + n, line]),
  );
  for (const { n, fields, line } of rows) {
    if (n === rows.length / 2) await server.post('/api/v1/admin/flush', '');
    const { lead, rest } = summaryOf(line);
    const each = Object.entries(fields).map(
      ([key, value]) => summaryOf(JSON.stringify({ msg: 'm', [key]: value })).rest,
    );
    for (const text of [lead + rest, lead, ...each])
      expect((await find(server, time, text))[0], `${text} in ${line}`).toContain(n);
  }
});

test('Search and Logs take a field that a row shows, and an exclusion', async ({ page, server }) => {
  const time = Date.now() - 60_000;
  await server.pushLogs({ service_name: 'kiosk' }, [
    [time, '{"level":"error","msg":"tank exhausted","ticket":81212786}'],
    [time - 1, '{"level":"error","msg":"card declined","ticket":812127860}'],
  ]);
  const lines = page.getByRole('list', { name: 'Log lines' }).getByRole('listitem');
  for (const path of ['/ui/logs', '/ui/search']) {
    await page.goto(server.at(path, { query: 'ticket=81212786' }));
    await expect(lines.locator('mark')).toHaveText(['ticket=81212786']);
    await page.goto(server.at(path, { query: 'service:kiosk error -tank' }));
    await expect(lines).toHaveText([/card declined/]);
  }
  await expect(page.getByText('Results with tank are excluded')).toBeVisible();
});
