"""Runs the same queries on installations of several sizes, cold and warm, and prints the ratios."""
import argparse
import collections
import contextlib
import json
import re
import sys
import time
import urllib.error
from collections.abc import Callable
from pathlib import Path

from harness.compare import answers, report, runner
from harness.compare.runner import Query
from harness.compare.servers import Server
from harness.growth import queries, rows, sites
from harness.growth.sites import Site, Workshop

START = 'a start'
# A query's reads ahead may end after its response.
READ_AHEAD_SECONDS = 0.1

# A program and a size.
Column = tuple[str, str]


def positive(kind: Callable[[str], float]) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not 0 < (value := kind(text)) < 1e9:
            raise argparse.ArgumentTypeError(f'{text} is not between 0 and a billion')
        return value

    return number


def parser_of(description: str | None, *, is_fleet: bool = True) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    sites.add_servers(parser, has_peers=is_fleet)
    if is_fleet:
        parser.add_argument('--pod-logs', type=Path, metavar='DIR', required=True, help='pods repeat the lines of its *.log files')
        parser.add_argument('--only', nargs='+', choices=rows.ROUTES, default=list(rows.ROUTES), metavar='SIGNAL',
                            help=f'write and read only these of {", ".join(rows.ROUTES)}')
        parser.add_argument('--queries', default='', metavar='REGEX', help='run only the queries whose names match')
    parser.add_argument('--scale', type=positive(float), default=1.0, help='multiplies the volumes')
    parser.add_argument('--rounds', type=positive(int), default=5, help='of each warm query; the median counts')
    parser.add_argument('--phases', nargs='+', choices=['cold', 'warm'], default=['cold', 'warm'])
    parser.add_argument('--store', choices=['minio', 'file'], default='minio', help='a directory is quicker, but Sextant reads it in another way')
    parser.add_argument('--writer', type=Path, metavar='BINARY', help='an earlier release that writes the blocks, which each binary may then merge')
    parser.add_argument('--data', type=Path, metavar='DIR', help="keep each binary's blocks here, and reuse them until the binary changes")
    parser.add_argument('--reuse', action='store_true', help='reuse them even then, to measure a change that only affects reads')
    return parser


def chosen(args: argparse.Namespace, asked: dict[str, Query]) -> dict[str, Query]:
    signals = [*args.only, 'diagnosis'] if 'resources' in args.only else args.only
    if not (found := {name: query for name, query in asked.items() if queries.signal_of(name) in signals and re.search(args.queries, name)}):
        raise SystemExit('--only and --queries select no query')
    return found


class Run:
    def __init__(self, workshop: Workshop, by_size: dict[str, dict[str, Site]]) -> None:
        self.workshop = workshop
        self.sites = {(program, size): site for size, some in by_size.items() for program, site in some.items()}
        self.sizes = list(by_size)
        # By table, row and column.
        self.figures: dict[str, dict[str, dict[Column, float]]] = collections.defaultdict(lambda: collections.defaultdict(dict))
        self.results: dict[tuple[str, str], answers.Digest] = {}
        self.problems: list[str] = []
        # Differences that a peer's own rules may explain.
        self.remarks: list[str] = []

    def measure(self, asked: dict[str, Query]) -> None:
        for column, site in self.sites.items():
            for row, figure in json.loads(site.costs.read_text()).items():
                self.figures['writing'][f'{row}, {site.signal}'.replace('traces', 'spans') if site.signal else row][column] = figure
            if 'cold' in self.workshop.args.phases:
                self.cold(column, asked)
        if 'warm' in self.workshop.args.phases:
            self.warm(asked)

    def check(self, name: str, query: Query, column: Column, server: Server) -> bool:
        """Runs a query, and compares its result with the first one. Returns whether the server answered."""
        program, size = column
        subject = f'{name}: {program} ({size})'
        try:
            response = query.ask(server)
        except urllib.error.HTTPError as error:
            self.problems.append(f'{subject} failed: {error.code} {error.read(300)!r}')
            return False
        except OSError as error:
            self.problems.append(f'{subject} failed: {error}')
            return False
        if response is None:
            return False
        digest = query.digest(response)
        right = self.results.setdefault((name, size if queries.EVERYWHERE in name else ''), query.expected or digest)
        if not answers.size(digest):
            self.problems.append(f'{subject} found nothing')
        elif not answers.is_equal(digest, right):
            # A peer has its own rules for rates and quantiles, which give sums.
            is_explained = server.is_victoria and isinstance(digest, tuple) and isinstance(digest[1], float) and digest[0] == answers.size(right)
            (self.remarks if is_explained else self.problems).append(f'{subject} has {digest} instead of {right}')
        return True

    def record(self, phase: str, name: str, column: Column, used: sites.Reads) -> None:
        if not self.sites[column].signal:
            self.figures[f'{phase}, MB'][name][column] = used.size / 1e6
            self.figures[f'{phase}, requests'][name][column] = used.requests

    def cold(self, column: Column, asked: dict[str, Query]) -> None:
        site = self.sites[column]
        for name, query in asked.items():
            signal = queries.signal_of(name)
            if site.signal not in (None, signal):
                continue
            # The ruler of a single process reads the state into the caches when it starts.
            start = self.workshop.querier if signal in ('resources', 'diagnosis') and name != queries.LISTING else self.workshop.reader
            with start(site) as server:
                before, cpu_before = sites.reads(server), server.cpu()
                if self.check(name, query, column, server):
                    time.sleep(READ_AHEAD_SECONDS)
                    cpu = server.cpu() - cpu_before
                    self.record('cold', name, column, sites.reads(server).since(before))
                    self.figures['cold, CPU ms'][name][column] = cpu * 1000
        with self.workshop.reader(site) as server:
            self.record('cold', START, column, sites.reads(server))
            self.figures['cold, CPU ms'][START][column] = server.cpu() * 1000

    def warm(self, asked: dict[str, Query]) -> None:
        with contextlib.ExitStack() as stack:
            running = {column: stack.enter_context(self.workshop.reader(site)) for column, site in self.sites.items()}
            for name, query in asked.items():
                columns = [column for column, site in self.sites.items()
                           if site.signal in (None, queries.signal_of(name)) and self.check(name, query, column, running[column])]
                for column in columns:
                    # The lesser of two runs seldom includes a periodic read.
                    self.record('warm', name, column, min(self.reads_of(name, query, column, running[column]) for _ in range(2)))
                times = runner.in_turns({str(column): running[column] for column in columns}, query, self.workshop.args.rounds)
                self.figures['warm, CPU ms'][name] = {column: times[str(column)].cpu_ms for column in columns}

    def reads_of(self, name: str, query: Query, column: Column, server: Server) -> sites.Reads:
        before = sites.reads(server)
        self.check(name, query, column, server)
        return sites.reads(server).since(before)

    def print_growth(self, base: str) -> None:
        """For each program, its figures and their growth from the size `base` to the last. Then the build's ratio to it at the last."""
        last = self.sizes[-1]
        for title, table in self.figures.items():
            lines = [[title, 'program', *self.sizes, f'{last} ÷ {base}', f'{report.BUILD} ÷ program']]
            for row, cells in table.items():
                for index, program in enumerate(dict.fromkeys(program for program, _ in cells)):
                    largest = cells.get((program, last))
                    lines.append(['' if index else row, program, *(report.number(cells.get((program, size))) for size in self.sizes),
                                  ratio(largest, cells.get((program, base))), ratio(cells.get((report.BUILD, last)), largest) if index else ''])
            is_zero = not any(figure for cells in table.values() for figure in cells.values())
            print(f'\nAll figures of "{title}" are 0.' if is_zero else report.grid(lines))

    def conclude(self) -> None:
        print('', *(f'- {remark}' for remark in dict.fromkeys(self.remarks)), sep='\n')
        if self.problems:
            sys.exit('\n'.join(dict.fromkeys(self.problems)))
        print("\nSextant's results are the same for each binary and size.")


def ratio(above: float | None, below: float | None) -> str:
    return report.number(above / below, 2) if above is not None and below else ''
