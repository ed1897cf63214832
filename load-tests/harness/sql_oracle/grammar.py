"""Templates of expressions, by the kind of their value.

`<kind>` stands for an expression of that kind, and `<kind=>` for the same one each time. `<.kind>` is a column.
A `total` is a sum of integers, which PostgreSQL makes a `numeric` if they have 64 bits. No template casts its result, since that would hide its type.
`«a¦b¦c»` is written as a for Sextant, b for PostgreSQL and c for DuckDB. A reference that has `∅` does not run the statement.
"""
import re

from harness.sql_oracle.rows import PODS, WORDS

SEXTANT, POSTGRESQL, DUCKDB = range(3)
NOT_DUCKDB, NOT_POSTGRESQL = '«¦¦∅»', '«¦∅¦»'


def in_dialect(sql: str, dialect: int) -> str | None:
    while '«' in sql:
        sql = re.sub('«([^«»]*)»', lambda found: found[1].split('¦')[dialect], sql)
    return None if '∅' in sql else sql


def quoted(*texts: str) -> list[str]:
    return [f"'{text}'" for text in texts]


def entry(key: str) -> str:
    return f"(<.map>«['{key}']¦->>'{key}'¦->>'{key}'»)"


JOINS = ['JOIN', 'JOIN', 'LEFT JOIN', 'RIGHT JOIN', 'FULL JOIN']
CONSTANTS = {
    'text': [f'{word}::text' for word in quoted(*PODS)],
    'int': ['1::int8', '2::int8', '20::int8'],
    'total': ['3', '20::int8'],
    'float': ['2.5::float8', '20::float8'],
    'time': ["timestamptz '2026-01-01 01:00:00+00'", "timestamptz '2026-01-02 01:01:00+00'"],
    'word': quoted(*PODS, *WORDS, '', '200'),
    'small': ['1', '2', '3'],
    'number': ['0', '2', '9', '20', '25.5', '100'],
    'compare': ['=', '<>', '<', '<=', '>', '>='],
    'not': ['', 'NOT '],
    'direction': ['', ' DESC', ' NULLS FIRST', ' DESC NULLS LAST'],
    'interval': [f'interval {text}' for text in quoted('1 minute', '90 seconds', '1 hour', '1 day', '25 hours', '01:30:00')],
    'duration': quoted('1 day', '90 minutes', '01:30:00', '-1 month'),
    'zone': quoted('UTC', 'Europe/Berlin', 'Asia/Kolkata', 'America/New_York'),
    'quantifier': ['ANY', 'ANY', 'ALL'],
    'instant': quoted('2026-01-01 01:00', '2026-01-01T23:00:30Z', '2026-01-02', '2026-01-01 01:00:00.0005'),
    'unit': quoted('minute', 'hour', 'day', 'week'),
    'field': ['hour', 'minute', 'second', 'day', 'dow', 'epoch'],
    'format': quoted('YYYY-MM-DD HH24', 'HH24:MI', 'Dy DD Mon'),
    'like': quoted('web%', 'web_1', 'web\\_1', '%\\%', '%rror%', '%', '_', '%\\\\%', 'a_b', 'a'),
    # As in DuckDB, a dot matches no line break. PostgreSQL needs a flag for that.
    'regex': quoted('C:\\\\temp', '^C:\\\\', '^web', '^(a|b)$', 'a|rror', '[0-9]+', '.*', '', '^$', 'b_1', '%$', '^a$', 'a\\.b', '^error$', '«¦(?p)¦»^a.b$'),
    'replacement': quoted('$2', '$1\\1', '$\\1', '\\10', '\\\\1', '${a}$$'),
    'similar': quoted('web_1', '%(rror|k)%', '[ab]', 'a.b', '%[0-9]{2}'),
    'part': quoted('{"took": 9.0}', '{"user": {"id": "a"}}', '{"tags": ["b"]}', '{"tags": "b"}', '{}', '{"user": {"id": null}}'),
    'frame': ['', '', ' RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING', ' GROUPS BETWEEN 1 PRECEDING AND CURRENT ROW'],
}

EXPRESSIONS = {
    'text': [
        entry('word'), entry('trace_id'), "(<.json>->>'word')", "(<.json>->'user'->>'id')", "(<.json>->'tags'->>0)",
        'lower(<text>)', '(<text> || <text>)', 'concat(<text>, <int>)', 'coalesce(<text>, <text>)', 'nullif(<text>, <word>)',
        'substr(<text>, <small>, 2)', "split_part(<text>, '-', 1)", "replace(<text>, 'b', '')", "regexp_replace(<text>, '[0-9]+', 'N')",
        "regexp_replace(<text>, '([a-z])', <replacement>)", "regexp_replace(<text>, '([a-z])', '«$¦\\¦\\»1-')", 'md5(<text>)',
        '<int>::text', '<.time>::text', 'CASE WHEN <bool> THEN <text> ELSE <text> END', 'CASE <text> WHEN <word> THEN <text> END',
        'greatest(<text>, <text>)', 'to_char(<time>, <format>)' + NOT_DUCKDB, "regexp_extract(<text>, '([a-z]+).([0-9])', 1)" + NOT_POSTGRESQL,
        "«to_char¦to_char¦strftime»(<time>, «'%d %H'¦'DD HH24'¦'%d %H'»)",
        *(sql + NOT_DUCKDB for sql in ('substring(<text> FROM <regex>)', "substring(<text> FROM '(x)?([a-z])')", "(<.map> #>> '{word}')",
                                       "(<.map> #>> ARRAY['took'])", "(<.map> #>> '{word,a}')", 'date(<time>)::text',
                                       "(parse_ident('A.' || quote_ident('b' || <text>)))[<small>]")),
    ],
    'total': ['(<total> + <int>)', '(<total> * <small>)', 'coalesce(<total>, 0)', 'abs(<total>)', 'CASE WHEN <bool> THEN <total> ELSE 1 END'],
    'int': [
        '(<int> + <int>)', '(<int> - <int>)', '(<int> * <small>)', '(<int> / <small>)', '(<int> % <small>)', 'abs(<int>)', 'length(<text>)',
        'coalesce(<int>, 0)', 'nullif(<int>, <small>)', 'least(<int>, <int>)', '<float>::int8', 'CASE WHEN <bool> THEN <int> END',
        "CASE WHEN <.text=> ~ '^[0-9]{1,3}$' THEN <.text=>::int END", 'width_bucket(<float>, 0, 100, 4)' + NOT_DUCKDB,
    ],
    'float': [
        entry('took') + '::float8', "(<.json>->>'took')::float8", '(<float> + <int>)', '(<float> - <float>)', '(<float> / 2)', 'floor(<float>)', '(<int> ^ 2)',
        'round(<float> + 0.01)', 'coalesce(<float>, <float>)', 'extract(<field> FROM <time>)' + NOT_DUCKDB,
        'extract(epoch FROM <time> - <time>)', '(extract(minute FROM <time>) / 4)' + NOT_DUCKDB,
        # DuckDB runs with integer division, so it would excuse a lost fraction.
        *[f'({function}(<int>) / 2)' + NOT_DUCKDB for function in ('round', 'floor', 'trunc')],
        *['(<.total> / 4)' + NOT_DUCKDB, '((<.total> + <total>) / 2)' + NOT_DUCKDB] * 4,
    ],
    'time': [
        '(<time> + <interval>)', '(<time> - <interval>)', '(<time> + <int> % 5 * <interval>)', '(<time> - <interval> * 1.5)',
        '(<time> + greatest(<interval>, <interval> * <small>))', '(<time> - least(<interval>, <time> - <time>))',
        'date_trunc(<unit>, <time>)', 'greatest(<time>, <time>)', 'coalesce(<time>, <time>)',
        "«date_bin¦date_bin¦time_bucket»(<interval>, <time>, timestamptz '2025-01-01 00:00:00+00')",
        "«time_bucket¦date_bin¦time_bucket»(<interval>, <time>«¦, '2000-01-03'¦»)",
        "(date_trunc('hour', <time=>) + interval '5 minutes' * floor(extract(minute FROM <time=>) / 5))",
        "(<time> AT TIME ZONE 'Europe/Berlin' AT TIME ZONE 'UTC')", '(<time>::date + <interval>)::timestamptz',
        '(<time> + <duration>)' + NOT_DUCKDB, 'date_trunc(<unit>, <time>, <zone>)' + NOT_DUCKDB,
    ],
    'bool': [
        '(<bool> AND <bool>)', '(<bool> OR <bool>)', '(<bool> OR <bool>)', '(NOT <bool>)', '(<bool> IS <not>TRUE)', '(<bool> IS NULL)',
        '(<text> <compare> <word>)', '(<text> <compare> <text>)', '(<text> IS <not>NULL)', '(<text> IS <not>DISTINCT FROM <text>)',
        '(<text> <not>IN (<word>, <word>, <word>, <word>))', '(<text> <not>IN (<word>, NULL))',
        '(<text=> <not>IN (<word>, <word>) AND <text=> <not>IN (<word>, <word>))', '(<text=> = <word> OR <text=> <compare> <word>)',
        "(<text> <not>LIKE <like>«¦¦ ESCAPE '\\'»)", "(<text> <not>ILIKE <like>«¦¦ ESCAPE '\\'»)",
        '«(¦(¦regexp_matches(»<text>« ~¦ ~¦,» <regex>)', '«(¦(¦(NOT regexp_matches(»<text>« !~¦ !~¦,» <regex>«¦¦)»)',
        "«(¦(¦regexp_matches(»<text>« ~*¦ ~*¦,» <regex>«¦¦, 'i'»)", 'starts_with(<text>, <word>)',
        '(<text> <not>SIMILAR TO <similar>)' + NOT_DUCKDB, "(<.text=> ~ '^[0-9]{1,3}$' AND <.text=>::int > 300) IS TRUE",
        '(<int> <compare> <number>)', '(<float> <compare> <number>)', '(<int> <compare> <float>)', '(<int> <not>BETWEEN <small> AND <int>)',
        '(<time> <compare> <instant>)', '(<time> <compare> <time>)', '(<time> - <time> <compare> <interval>)', '(now() - <time> > <interval>)',
        "(<time> >= to_timestamp('2026-01-01 23:00:30.000000', 'YYYY-MM-DD HH24:MI:SS.US'))" + NOT_DUCKDB,
        "((<.json>->'took')«¦::float8¦::float8» <compare> <number>)", f'({entry("took")}«¦::float8¦::float8» <compare> <number>)',
        f'({entry("took")}«¦::float8¦::float8» <not>BETWEEN 2 AND 30)', f'({entry("word")} = <word>)', "((<.json>->>'word') = <word>)",
        '(<.json> @> <part>)' + NOT_DUCKDB, "(<.json> ? 'took')" + NOT_DUCKDB,
        *(sql + NOT_DUCKDB for sql in ('(<text> <not>ILIKE <quantifier> (ARRAY[<like>, <like>]))', "(<text> <not>LIKE ANY ('{a,web%,NULL}'))",
                                       '(<int> <compare> <quantifier> (ARRAY[<int>, nullif(<int>, 2)]))', '(<text> = ANY (ARRAY[<text>, <word>]))')),
    ],
}

# An inexact value depends on the order of rows, so no further expression uses it.
AGGREGATES = {
    'int': ['count(*)', 'count(<text>)', 'count(DISTINCT <text>)', 'count(*) FILTER (WHERE <bool>)', 'max(<int>)',
            'least(«approx_distinct(¦count(DISTINCT ¦count(DISTINCT »<.text>), 2)'],
    'total': ['sum(<int>)', 'sum(<int>)', 'sum(DISTINCT <int>)', 'sum(<int>) FILTER (WHERE <bool>)', 'max(<total>)'],
    'float': ['sum(<float>)', 'min(<float>)', 'max(<float>)', 'percentile_disc(0.25 * <small>) WITHIN GROUP (ORDER BY <float>)'],
    'text': ['min(<text>)', 'max(<text>)', "string_agg(DISTINCT <.text=>, ',' ORDER BY <.text=>)",
             'max_by(upper(<.text=>), <.text=>)' + NOT_POSTGRESQL, 'min_by(<.int=>::text, <.int=>)' + NOT_POSTGRESQL],
    'time': ['min(<time>)', 'max(<time>)'],
    'bool': ['bool_or(<bool>)', 'bool_and(<bool>)'],
    'inexact': ['avg(<float>)', 'avg(<int>) / 1e6', 'percentile_cont(0.5) WITHIN GROUP (ORDER BY <float>)',
                'sum(<int>) / nullif(sum(<int>), 0)' + NOT_DUCKDB, 'count(*) / nullif(sum(count(*)) OVER (), 0)' + NOT_DUCKDB],
}

# `{rows}` is a FROM clause that may be correlated. `{inner}` and `{outer}` are text of the subquery and of the enclosing query.
TOTALS = ['(SELECT count(*) {rows})', '(SELECT max(length(<.text>)) {rows})', '(SELECT count(DISTINCT <.text>) {rows})',
          '(SELECT min(length({inner})) {rows} HAVING count(*) <compare> <small>)', '(SELECT length({inner}) {rows} ORDER BY 1<direction> LIMIT 1)',
          '(SELECT length({inner}) {rows} ORDER BY 1<direction> LIMIT 1 OFFSET <small>)',
          '(SELECT max(n) FROM (SELECT {inner}, count(*) AS n {rows} GROUP BY 1) g)']
SUBQUERIES = {
    'int': TOTALS,
    'bool': [*['{outer} <not>IN (SELECT {inner} {rows})'] * 5, *['<not>EXISTS (SELECT 1 {rows})'] * 2, *(f'{total} < 4' for total in TOTALS[:4]),
             '{outer} <compare> ANY (SELECT {inner} {rows})', '{outer} <compare> ALL (SELECT {inner} {rows})',
             'length({outer}) <compare> ALL (SELECT length({inner}) {rows})', '<not>EXISTS (SELECT 1 {rows} OFFSET <small>)',
             '<not>EXISTS (SELECT 1 {rows} HAVING count(*) <compare> <small>)', '{outer} <not>IN (SELECT DISTINCT {inner} {rows})',
             '{outer} <not>IN (SELECT {inner} {rows} ORDER BY 1<direction> LIMIT <small>)'],
    'lateral': ['SELECT max({inner}), count(*) {rows}', 'SELECT {inner}, count(*) {rows} GROUP BY 1',
                'SELECT {inner}, count(*) {rows} GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT <small>', 'SELECT {inner}, rank() OVER (ORDER BY <.text>) {rows}'],
}

# Rows that tie get the same value.
WINDOWS = {
    'int': ['rank() OVER (PARTITION BY <.text> ORDER BY <.any><direction>)', 'dense_rank() OVER (ORDER BY <.any><direction>, <.any>)',
            'count(*) OVER (ORDER BY <.any><direction><frame>)',
            "count(*) OVER (ORDER BY <.time> RANGE BETWEEN interval '1 hour' PRECEDING AND CURRENT ROW)",
            'rank() OVER (ORDER BY CASE WHEN <bool> THEN <interval> ELSE <interval> END)', 'rank() OVER (ORDER BY <.time> - <time>)',
            '(rank() OVER (ORDER BY <.any>) - dense_rank() OVER (ORDER BY <.any> DESC))',
            "rank() OVER (ORDER BY (<.json>->'took')«¦¦::float8»<direction>)"],
    'total': ['sum(<int>) OVER (PARTITION BY <.any>)', 'sum(<int>) OVER (ORDER BY <.any><frame>)'],
    'float': ['sum(<float>) OVER (PARTITION BY <.text> ORDER BY <.any><direction><frame>)', 'max(<float>) OVER ()',
              'extract(epoch FROM max(CASE WHEN <bool> THEN <interval> ELSE <interval> END) OVER (PARTITION BY <.text>))'],
    'text': ['first_value(<.text=>) OVER (PARTITION BY <.any> ORDER BY <.text=><direction>)', 'min(<text>) OVER (ORDER BY <.any><frame>)'],
}
