"""Compares the CPU time and the results of an analyst's queries with DuckDB; see load-tests/README.md. Flags after `--` go to Sextant."""
import argparse
import json
import math
import re
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import duckdb

from harness import launch
from harness.analyst import fill

Rows = list[tuple[Any, ...]]


def cpu_clock(pid: int) -> Callable[[], float]:
    """The clock of clock_getcpuclockid, which is finer than the ticks in /proc."""
    return partial(time.clock_gettime, ~pid << 3 | 2)


def ask_sextant(url: str, sql: str) -> Rows:
    with urllib.request.urlopen(urllib.request.Request(f'{url}/api/v1/sql', sql.encode(), {'Content-Type': 'text/plain'}), timeout=900) as reply:
        return [tuple(row.values()) for row in json.load(reply)]


def open_duckdb(binary: Path, data: Path) -> Callable[[str], Rows]:
    views = subprocess.check_output([binary.absolute(), 'views', f'--data-dir={data}/sextant'], text=True, env={})
    files = re.findall(r"'[^']*/spans/blocks/[^']*'", views)
    db = duckdb.connect(config={'temp_directory': f'{data}/duckdb'})
    db.execute(f"""SET TimeZone = 'UTC'; SET enable_progress_bar = false;
        CREATE VIEW spans AS FROM read_parquet([{', '.join(files)}], union_by_name = true);
        CREATE VIEW logs AS FROM '{data}/logs.parquet'; CREATE VIEW samples AS FROM '{data}/samples.parquet'""")

    def ask(sql: str) -> Rows:
        sql = re.sub(r"attributes\['([^']*)'\]::int", r'"attributes.\1:int"', sql)
        sql = re.sub(r"attributes\['([^']*)'\]", r'"attributes.\1:string"', sql)
        return list(db.execute(sql.replace("metadata['trace_id']", 'line_trace_id')).fetchall())

    return ask


def measure(run: Callable[[], Rows], clock: Callable[[], float], rounds: int) -> tuple[Rows, float]:
    rows, least = run(), math.inf
    for _ in range(rounds):
        before = clock()
        run()
        least = min(least, clock() - before)
    return rows, 1000 * least


def are_equal(ours: Rows, theirs: Rows, width: int | None) -> bool:
    def same(a: Any, b: Any) -> bool:
        if isinstance(b, float) and a is not None:
            return math.isclose(a, b)
        return bool(a == (b.hex() if isinstance(b, bytes) else b))

    return len(ours) == len(theirs) and all(same(*pair) for a, b in zip(ours, theirs) for pair in zip(a[:width], b[:width], strict=True))


def compare(sextant: launch.Sextant, ask_duckdb: Callable[[str], Rows], args: argparse.Namespace) -> bool:
    ratios, failures = [], 0
    print('| query | rows | Sextant, ms | DuckDB, ms | ratio |\n|---|--:|--:|--:|--:|')
    for name, sql in re.findall(r'-- (.*)\n([^;]*);', Path(__file__).with_name('queries.sql').read_text()):
        if not re.search(args.only, name):
            continue
        try:
            ours, our_ms = measure(partial(ask_sextant, sextant.url, sql), cpu_clock(sextant.pid), args.rounds)
        except urllib.error.HTTPError as error:
            failures += 1
            print(f'| {name} | FAILED: {error.read(300).decode()} | | | |')
            continue
        theirs, their_ms = measure(partial(ask_duckdb, sql), time.process_time, args.rounds)
        # The columns of `*` differ.
        is_right = are_equal(ours, theirs, 1 if ', * FROM' in sql else None)
        failures += not is_right
        ratios.append(our_ms / their_ms)
        print(f"| {name} | {len(ours) if is_right else 'DIFFERENT'} | {our_ms:.1f} | {their_ms:.1f} | {ratios[-1]:.2f} |", flush=True)
        if args.plans:
            print(ask_sextant(sextant.url, f'EXPLAIN ANALYZE {sql}')[0][1])
    if ratios:
        print(f'\ngeometric mean {statistics.geometric_mean(ratios):.2f}, highest {max(ratios):.2f}, failures {failures}')
    return failures == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('sextant', type=Path, metavar='BINARY')
    parser.add_argument('--scale', type=float, default=1, help='millions of spans, and of lines')
    parser.add_argument('--rounds', type=int, default=3)
    parser.add_argument('--data', type=Path, help='keep the data here, or reuse it whatever its scale')
    parser.add_argument('--only', default='', help='a regular expression for the names of queries')
    parser.add_argument('--plans', action='store_true', help="print Sextant's plans with their metrics")
    end = [*sys.argv, '--'].index('--')
    args, flags = parser.parse_args(sys.argv[1:end]), sys.argv[end + 1:]
    with tempfile.TemporaryDirectory(prefix='sextant-analyst-') as temporary:
        data = Path(args.data or temporary).absolute()
        if not (data / 'samples.parquet').exists():
            (data / 'sextant').mkdir(parents=True)
            with launch.start(args.sextant, data=data / 'sextant') as sextant:
                fill.fill(sextant, data, int(args.scale * 1_000_000))
        with launch.start(args.sextant, *flags, data=data / 'sextant') as sextant:
            sys.exit(0 if compare(sextant, open_duckdb(args.sextant, data), args) else 1)


if __name__ == '__main__':
    main()
