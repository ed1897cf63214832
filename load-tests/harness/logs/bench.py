"""Compares the ingestion and queries of logs with ClickHouse and VictoriaLogs, on data of many shapes; see load-tests/logs.md.

It prints tables for each dataset, and then the ratios that have targets. It exits with 1 if any system refuses a query or gives a wrong result.
Flags after `--` go to Sextant.
"""
import argparse
import functools
import importlib.util
import itertools
import sys
import time
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

from harness.compare import command, report, stores
from harness.compare.report import Table
from harness.compare.restarts import Call, Request, Run
from harness.compare.stores import SEXTANT, Store
from harness.compare.targets import Ratio
from harness.logs import clickhouse, oracle, shapes, systems, targets
from harness.logs.languages import LANGUAGES
from harness.logs.model import BATCH_RECORDS, HOUR, HOURS, Dataset, Output, Query
from harness.logs.systems import CLICKHOUSE, VICTORIA_LOGS

RECORDS_MAX = 10**9


class Facts(NamedTuple):
    # The Unix time of the first hour.
    start: int
    queries: dict[str, Query]
    oracle: oracle.Oracle


def facts_of(dataset: Dataset) -> Facts:
    start = (int(time.time()) // HOUR - HOURS) * HOUR
    queries = dataset.queries(list(itertools.islice(dataset.records(start), dataset.size // 2, dataset.size // 2 + BATCH_RECORDS)))
    return Facts(start, queries, oracle.scan(dataset, dataset.records(start), queries))


def prepare(args: argparse.Namespace, dataset: Dataset, directory: Path) -> tuple[Facts, dict[str, Store], Table]:
    """Fills the stores, unless an earlier run did so with the same program and data. The table has the costs of that."""
    stamp = stores.checksum(Path(__file__).parent), sys.version, dataset.size, args.pod_logs
    facts = Facts._make(stores.cached(directory / 'facts.pickle', stamp, lambda: tuple(facts_of(dataset))))
    programs: dict[str, tuple[Path | None, stores.System]] = {
        SEXTANT: (args.sextant, functools.partial(stores.sextant, args.sextant, args.flags)),
        CLICKHOUSE: (args.clickhouse, functools.partial(clickhouse.start, dataset)),
        VICTORIA_LOGS: (args.victoria_logs, functools.partial(stores.victoria, args.victoria_logs, []))}
    return facts, *stores.filled(directory, (stamp, facts.start), programs, functools.partial(systems.ingest, dataset, facts.start))


def calls_of(dataset: Dataset, facts: Facts, name: str, language: str) -> list[Call]:
    query, (system, requests, parse) = facts.queries[name], LANGUAGES[language]
    return [Call(name, language, system, Request(f'{one.path}?{urlencode({"query": one.query, **one.params})}'),
                 lambda body: facts.oracle.difference(name, query, parse(query, body))) for one in requests(dataset, facts.start, query)]


def compare(args: argparse.Namespace, title: str, dataset: Dataset, scratch: Path) -> tuple[list[Ratio], list[str]]:
    """Prints a dataset's tables, and returns its ratios and problems."""
    facts, filled, costs = prepare(args, dataset, Path(args.data or scratch, title).absolute())
    if not (names := [name for name in facts.queries if args.queries.search(name)]):
        raise SystemExit(f'--queries matches none of the queries of {title}: {"; ".join(facts.queries)}')
    run, languages = Run(filled, args.rounds), [name for name, language in LANGUAGES.items() if language.system in filled]
    candidates = {name: [calls_of(dataset, facts, name, language) for language in languages] for name in names}
    phases = run.measure(candidates, costs, scratch / 'empty', is_warm_only=args.warm_only)
    report.report(f'{title}, {dataset.size:,} records', costs, ())
    columns = [(phase, language) for phase in phases for language in languages]
    rows = [[f'{title}, CPU ms', 'lines', *(f'{language}, {phase}' for phase, language in columns)]]
    for name in names:
        right = facts.oracle.results[name]
        lines = len(right.newest_first) if facts.queries[name].output is Output.ROWS else sum(count for _, count in right.counts)
        rows.append([name, report.number(lines), *(report.number(phases[phase][name].get(language), 2) or 'failed' for phase, language in columns)])
    print(report.grid(rows), flush=True)
    if args.show_queries:
        print('', *(f'- {call.name}, {call.language}: {call.request.text()!r}' for call in run.calls), sep='\n', flush=True)
    return list(targets.ratios(costs, phases)), run.problems


def arguments() -> argparse.Namespace:
    titles = [*shapes.GENERATED, shapes.POD_LOGS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--clickhouse', action='store_true', help='add ClickHouse, from the package chdb')
    parser.add_argument('--victoria-logs', type=command.file, metavar='BINARY')
    parser.add_argument('--pod-logs', type=Path, metavar='DIR', help=f'real *.log files, for the dataset {shapes.POD_LOGS}')
    parser.add_argument('--only', nargs='+', choices=titles, metavar='DATASET', help=', '.join(titles))
    parser.add_argument('--records', type=int, default=2_000_000, help='the size of each dataset (default: %(default)s)')
    parser.add_argument('--show-queries', action='store_true', help='also print the text of each timed query')
    args = command.parse(parser)
    args.only = args.only or (titles if args.pod_logs else list(shapes.GENERATED))
    if shapes.POD_LOGS in args.only and not args.pod_logs:
        parser.error(f'the dataset {shapes.POD_LOGS} needs --pod-logs')
    if not 1 <= args.records <= RECORDS_MAX:
        parser.error(f'--records must be from 1 to {RECORDS_MAX:,}')
    if args.clickhouse:
        if not (package := importlib.util.find_spec('chdb')) or not package.origin:
            parser.error('--clickhouse needs the package chdb')
        args.clickhouse = Path(package.origin)
    return args


def main() -> None:
    args = arguments()
    datasets = shapes.GENERATED | {shapes.POD_LOGS: lambda size: shapes.pod_logs(size, args.pod_logs)}
    command.run(args.only, lambda title, scratch: compare(args, title, datasets[title](args.records), scratch))


if __name__ == '__main__':
    main()
