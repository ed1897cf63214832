"""Statements in the manner of analysts and BI tools, which the generator would rarely or never write. PostgreSQL alone decides them."""
from harness.sql_oracle.grammar import CONSTANTS, NOT_DUCKDB

# PostgreSQL divides the first four with a fraction, and the others as integers.
TOTALS = ['sum(duration_ns)', 'coalesce(sum(duration_ns), 0)', 'sum(count(*)) OVER ()', 'max(extract(minute FROM time))',
          'count(*)', 'sum(length(name))', "sum(CASE WHEN name > 'a' THEN 1 ELSE 0 END)", 'sum(duration_ns)::int8']
QUOTIENTS = [
    'SELECT {total} / 7, 1000 / nullif({total}, 0), round(100 * {total} / 7, 2) FROM spans GROUP BY pod',
    'WITH a AS ({rows}), b(p, m) AS (SELECT * FROM a) SELECT m / 7, lag(m) OVER (ORDER BY p) / 7, m / sum(m) OVER () FROM b',
    'SELECT max(q), sum(q) FROM (SELECT 1 AS q UNION ALL SELECT n / 8 FROM ({rows}) a) b',
    'SELECT n / 7 FROM (SELECT 1 AS n UNION SELECT n FROM ({rows}) a) b',
    'SELECT value / (SELECT {total} FROM spans) FROM profiles',
    'SELECT (SELECT count(*) FROM profiles WHERE value < n / 7), q FROM ({rows}) a, LATERAL (SELECT n / 7 AS q) b',
    'SELECT (SELECT count(*) FROM profiles WHERE value < q) FROM (SELECT n / 7 AS q FROM ({rows}) a) b',
    'SELECT n / 8, count(*) FROM logs LEFT JOIN ({rows}) a USING (pod) GROUP BY ROLLUP (n)',
]
ARRAYS = '(VALUES (ARRAY[2, NULL]), (ARRAY[1, 3]), (ARRAY[NULL::int8]), (ARRAY[]::int8[]), (NULL)) a(a), (VALUES (1), (2), (3), (NULL)) x(x)'
BRANCHES = ["pod, 'x'", "'x', pod", 'pod, pod AS same', 'pod, upper(pod)']
# Clocks change in Berlin at 01:00 UTC.
HOURS = "GENERATE_SERIES(timestamptz '2026-10-24 21:45:01.5+00', '2026-10-25 03:00+00', '1 hour') g(t)"

STATEMENTS = [sql + NOT_DUCKDB for sql in (
    *(use.format(total=total, rows=f'SELECT pod, {total} AS n FROM spans GROUP BY pod') for use in QUOTIENTS for total in TOTALS),
    "SELECT sum(duration_ns) FILTER (WHERE pod = 'a') / sum(duration_ns) FROM spans",
    'SELECT sum(sample_count) / 7, (sum(sample_count) / 2)::int, round(sum(sample_count) / 2), sum(sample_count)::int8 / 2 FROM metrics GROUP BY pod',
    "SELECT sum(duration_ns) / count(*), sum(duration_ns) / 2 / count(*) FROM spans WHERE pod = 'none'",
    "SELECT time + '10', time + '1.5'::interval, time - timestamptz '2026-01-01' > '10' FROM events",
    'SELECT sum(n) / 4, sum(n::int8) / 4 FROM generate_series(1, 5) g(n)',
    'SELECT sum(r) / 7, max(coalesce(r, 0) / 7), max((r + r) / 7) FROM (SELECT rank() OVER (ORDER BY pod) AS r FROM spans) a',
    # Unsigned integers and the lengths of labels have types of their own.
    *(f'SELECT avg({number}), avg(avg({number})) OVER () FROM (SELECT sample_count AS n FROM metrics UNION ALL SELECT sum(sample_count) FROM metrics) a'
      for number in ('coalesce(n, 0)', 'nullif(n, 2)', 'greatest(n, 2)', 'CASE WHEN n < 2 THEN 0 ELSE n END')),
    *(f'SELECT code FROM metrics WHERE {number} = ANY (ARRAY[length(code), {other}])'
      for number in ('3', '3::numeric', 'length(pod)', 'sample_count') for other in ('2', 'nullif(sample_count, 2)')),
    # The keys of a sort are constant or equal in one branch of a union.
    *(f'SELECT a, b, rank() OVER (ORDER BY a DESC, b) FROM (SELECT {one} FROM logs UNION ALL SELECT {other} FROM spans) u(a, b)'
      for one in BRANCHES for other in BRANCHES),
    *(f'SELECT x, x {op} ANY (a), x {op} ALL (a), x {op} ANY (ARRAY[2, NULL]) FROM {ARRAYS}' for op in CONSTANTS['compare']),
    f'SELECT x FROM {ARRAYS} WHERE NOT x = ANY (a)',
    "SELECT name, name ILIKE ANY (SELECT pod FROM profiles), name LIKE ANY (ARRAY[pod, 'o%']), pod LIKE ANY ('{}') FROM spans",
    *(f"SELECT t, date_trunc('{unit}', t, 'Europe/Berlin'), date_trunc('{unit}', t, 'Asia/Kolkata') FROM {HOURS}"
      for unit in ('second', 'hour', 'day', 'week', 'month', 'quarter', 'year')),
    "SELECT t, count(time) FROM generate_series(date '2026-01-01', date '2026-01-03', '12 hours') g(t) LEFT JOIN logs ON time >= t AND time < t + '12 hours' GROUP BY 1",
    'SELECT date(time), count(*) FROM samples GROUP BY date(time) ORDER BY date(time)',
    'SELECT DISTINCT jsonb_object_keys(attributes) FROM spans',
    'SELECT k, count(*) FROM resources, jsonb_object_keys(object::jsonb) k GROUP BY k',
    'SELECT key, value, count(*) FROM spans, jsonb_each_text(attributes::jsonb) GROUP BY 1, 2',
    'SELECT e.* FROM spans LEFT JOIN LATERAL jsonb_each_text(attributes) e ON true',
    "SELECT name FROM spans WHERE EXISTS (SELECT 1 FROM jsonb_each_text(attributes) e WHERE e.value < 'b' AND e.key = 'word')",
    "SELECT attributes #>> ARRAY['word']::text[], attributes #>> ARRAY[name], attributes #>> ARRAY[left('word', length(name))] FROM spans",
    'SELECT 1 = ANY (ARRAY[2, NULL]), 2 = ANY (ARRAY[2, NULL]), NULL::int = ANY (ARRAY[]::int[])',
    """SELECT * FROM jsonb_each_text('{"a": null, "b": "x", "c": 1.5}')""",
    """SELECT parse_ident(' "A""b" . Cd$1.É'), parse_ident('a.f(int)', false), parse_ident(NULL)""",
    """SELECT count(*) FROM «TraceQL('{}')¦spans¦» a, «"traceql"('{}')¦spans¦» b""",
)]
