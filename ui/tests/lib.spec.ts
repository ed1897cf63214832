// Pure functions, without a browser.

import { expect, test } from '@playwright/test';
import { formatValue } from '../src/lib/format';
import { selector, seriesName } from '../src/lib/quote';
import { durationText, parseDuration, parseRange, parseTime } from '../src/lib/time';
import { guessUnit, metricSelector, withMatcher } from '../src/views/metrics/edit';

test('values have readable units', () => {
  const cases: [number, string, string][] = [
    [0, 's', '0 s'],
    [0.00042, 's', '420 µs'],
    [1_500_000, 'ns', '1.5 ms'],
    [-1536, 'bytes', '-1.5 KiB'],
    [1_234_567, 'short', '1.23M'],
    [999_999, 'short', '1M'],
    [0.0123, 'percentunit', '1.23%'],
    [0.25, 'cores', '250m'],
    [Infinity, 'bytes', '+Inf'],
    [3, 'constructor', '3 constructor'],
  ];
  expect(cases.map(([value, unit]) => formatValue(value, unit))).toEqual(cases.map(([, , text]) => text));
  const queries = [
    'a_bytes',
    'sum(rate(a_bytes_total[1m]))',
    'rate(a_seconds_total[1m])',
    'a_bytes / b_bytes',
    'count(a_bytes)',
  ];
  expect(queries.map((query) => guessUnit(query))).toEqual(['bytes', 'binBps', 'short', 'short', 'short']);
});

test('a matcher is added to every selector', () => {
  expect(withMatcher('rate(a{x="}", b=~"1|2"}[5m] offset 1h) / on (b) {"c.d"} # e', 'b', '1')).toBe(
    'rate(a{x="}", b="1"}[5m] offset 1h) / on (b) {"c.d", b="1"} # e',
  );
  expect(withMatcher('a{"k.l"!="1"}', 'k.l', '"\n', true)).toBe('a{"k.l"!="1", "k.l"!="\\"\\n"}');
  expect(['a:b', 'a.b', 'inf'].map(metricSelector)).toEqual(['a:b', '{"a.b"}', '{__name__="inf"}']);
  expect(selector({ a: ['x.y', 'z'], b: undefined })).toBe('{a=~"x\\\\.y|z"}');
  expect(seriesName({ __name__: 'a', b: '\\' })).toBe('a{b="\\\\"}');
});

test('a range is cut to the years that the APIs accept', () => {
  expect(parseRange('now-100y', '9999-01-01', 1.8e12)).toEqual({ from: 0, to: Date.UTC(2200, 0) });
  expect(parseRange('1900-01-01', '1901-01-01', 1.8e12)).toContain('1970');
});

test('any text is a valid range or an error, and durations round-trip', () => {
  let seed = 1;
  const random = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;
  const pieces = [
    'now',
    '-',
    '+',
    ' ',
    '/',
    '1',
    '99999999',
    '.',
    'd',
    'ms',
    'M',
    'y',
    '2026-02-03',
    'T',
    '10:00',
    'Z',
  ];
  const text = (): string => Array.from({ length: random(6) }, () => pieces[random(pieces.length)]).join('');
  const wrong = [];
  for (let i = 0; i < 20_000; i++) {
    const [from, to, ms] = [text(), text(), random(1e9)];
    const range = parseRange(from, to, 1.8e12);
    if (typeof range !== 'string' && !(new Date(range.from) < new Date(range.to))) wrong.push([from, to]);
    if (parseDuration(durationText(ms)) !== ms) wrong.push(ms);
  }
  expect(wrong).toEqual([]);
  const noon = new Date(2026, 0, 7, 12).getTime();
  expect([parseTime('now-1d/d', noon), parseTime('now/w', noon, 'to')]).toEqual([
    +new Date(2026, 0, 6),
    +new Date(2026, 0, 12),
  ]);
});
