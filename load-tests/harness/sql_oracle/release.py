"""Compares the results of a SQL dialect with those of the release that defined it.

Each template of the oracle runs by itself, so that the corrections of joins and subqueries do not hide a change of meaning.
"""
import argparse
import contextlib
import functools
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness.sql_oracle import engines, rows
from harness.sql_oracle.check import result
from harness.sql_oracle.grammar import (
    AGGREGATES,
    EXPRESSIONS,
    SEXTANT,
    WINDOWS,
    in_dialect,
)
from harness.sql_oracle.statements import Generator, Query, Value

SOURCE = """(SELECT *, sum(n) OVER (PARTITION BY pod) AS total FROM (
    SELECT time, pod, node, line, metadata, length(line)::int8 AS n, (line->>'took')::float8 AS took FROM logs) l) t"""
SCOPE = [Value('time', 'time'), Value('pod', 'text'), Value('node', 'text'), Value('line', 'json'), Value('metadata', 'map'),
         Value('n', 'int'), Value('took', 'float'), Value('total', 'total')]
# PostgreSQL cannot decide these.
DISPUTED = [
    '<time> AT TIME ZONE <zone>', "concat(<time>, ' ', <interval>, <float>) || <time>", '(<time> - <time>)::text', '<time>::date + <interval>',
    '<int> * 2 ^ 3', '<int>::numeric * 1.5', '(<float> + 0.25)::numeric::int', 'ARRAY[<float>]::int[]', 'rank() OVER (ORDER BY <.any>) / 2',
    *(f'extract({field} FROM {value})' for field in ('hour', 'second', 'millisecond', 'epoch')
      for value in ("<time> + interval '1.5 seconds'", "<time> - timestamptz '2025-12-01 00:00:00+00'", "interval '1 year 25 hours'")),
    "max(<.json>->'took')", "<.json>->'took' > '20'", "<.map> ? 'took'", "<text> SIMILAR TO 'b'", "regexp_replace(<text>, 'b', '$0$$\\&')",
    "<int>::text > 9", "<int>::text BETWEEN 9 AND 100", "<int>::text IN (2, 60.0)", 'round(<float>)',
]
# Patterns of the templates whose released results were wrong.
CORRECTED = {
    'datafusion': [
        r'ANY|<quantifier>',  # NULL elements
        r'<regex>',  # backslashes, and NULL for `.*`
        r'- <time> \S+ <interval>|(greatest|least)\(<interval>|THEN <interval>',  # intervals were compared field by field
        r'- dense_rank',  # it wrapped around
        r'^rank.* / 2',  # the announced scale was not that of the values
    ],
    'postgres': [
        r'ANY|<quantifier>',
        r'(total>|sum\().*/|/ nullif\(sum',  # the lost fraction
        r'«\$',  # `$1` for a group
    ],
}


def statements(seed: int) -> Iterator[tuple[str, str]]:
    generator = Generator(str(seed))
    templates = [template for group in (EXPRESSIONS, AGGREGATES, WINDOWS) for some in group.values() for template in some]
    for template in dict.fromkeys(templates + DISPUTED):
        simple = template.replace('<bool>', '(<int> > 60)')
        yield template, f'SELECT {in_dialect(generator.fill([simple], SCOPE, 0), SEXTANT)} FROM {SOURCE}'


def with_columns(url: str, sql: str) -> list[tuple[object, ...]]:
    table = engines.table_over_http(url, sql)
    return [*((field.name, str(field.type)) for field in table.schema), *engines.rows_of(table)]


def start(stack: contextlib.ExitStack, binary: Path, seed: int, flags: list[str]) -> dict[str, engines.Run]:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='sextant-sql-')))
    _, distributor, querier, _ = engines.cluster(stack, binary, directory, flags)
    rows.Writer(seed, distributor.url).write()
    return dict(engines.protocols(stack, querier)) | {'HTTP': functools.partial(with_columns, querier.url)}


def outcome(run: engines.Run, sql: str) -> list[str] | None:
    try:
        return result(run, sql, Query(sql, []))
    except engines.ERRORS:
        return None


def check(stack: contextlib.ExitStack, args: argparse.Namespace) -> bool:
    ours = start(stack, args.binary, args.seed, [f'--querier.sql-dialect={args.dialect}'])
    released = start(stack, args.released, args.seed, [])
    equal = corrected = failed = 0
    for template, sql in statements(args.seed):
        for protocol, run in released.items():
            if (expected := outcome(run, sql)) is None:
                continue
            found = outcome(ours[protocol], sql)
            if found == expected:
                equal += 1
            elif found is not None and any(re.search(pattern, template) for pattern in CORRECTED[args.dialect]):
                corrected += 1
            else:
                failed += 1
                changes = [pair for pair in zip(expected, found or ['an error'], strict=False) if pair[0] != pair[1]]
                print(f'over {protocol}, {sql.removesuffix(SOURCE)}… changed: {changes[:2]}', flush=True)
    print(f'seed {args.seed}: {failed} results changed, {corrected} were corrected, and {equal} are equal.')
    return equal > 0 and not failed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('binary', type=Path)
    parser.add_argument('released', type=Path)
    parser.add_argument('dialect', choices=CORRECTED, help='datafusion for 0.3.0, postgres for later releases')
    parser.add_argument('--seed', type=int, default=1, help='chooses the rows and the operands')
    with contextlib.ExitStack() as stack:
        raise SystemExit(not check(stack, parser.parse_args()))


if __name__ == '__main__':
    main()
