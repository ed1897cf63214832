"""Compares the ingestion and queries of metrics, traces and profiles with their peers, on data of many shapes; see load-tests/shapes.md.

It prints tables for each shape, and then the ratios that have targets. It exits with 1 if a query is refused or has a wrong result.
Flags after `--` go to Sextant.
"""
import argparse
import functools
import math
import shutil
import statistics
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

from harness.compare import cold, command, report, runner, servers, stores
from harness.compare.report import CPU, MEMORY, Table
from harness.compare.restarts import NOTICED_MS, Call, Candidates, Failure, Run
from harness.compare.stores import SEXTANT
from harness.compare.targets import Ratio
from harness.shapes import metrics, profiles, traces
from harness.shapes.metrics import PROMETHEUS, VICTORIA_METRICS
from harness.shapes.model import DAY, HOUR, NATIVE, PEER, SQL, Answer, Ask, Shape, Write
from harness.shapes.traces import VICTORIA_TRACES

SHAPES = metrics.SHAPES | traces.SHAPES | profiles.SHAPES
# The oracle has no series of Sextant's own.
FLAGS = ['--ingester.usage-interval=0s']
VICTORIA_METRICS_FLAGS = ['-search.disableCache', '-maxLabelsPerTimeseries=128', '-search.maxSeries=1000000', '-opentelemetry.usePrometheusNaming']
SCALE_MAX = 100
COLD = 'from a cold bucket'


class Data(NamedTuple):
    shape: Shape
    end: int
    scale: float

    def ingest(self, starts: Mapping[str, servers.Start]) -> stores.Costs:
        def batch(write: Write) -> stores.Batch:
            paths = {SEXTANT: self.shape.write_path} | dict([self.shape.peer] if self.shape.peer else [])
            return lambda system: [(paths[system] + (f'?{urlencode(write[0])}' if write[0] else ''), write[1]) if write else None]

        writes = self.shape.writes(self.end - self.shape.seconds, self.end, self.scale)
        return stores.ingest(runner.Work([], self.shape.headers, {}), map(batch, writes), starts)


def answered(args: argparse.Namespace, shape: Shape) -> tuple[int, dict[str, Answer]]:
    """The end of the data, and the right answers. Days of data fill a past window of the compactor, and less ends just before the present."""
    now = int(time.time())
    end = (now - 7 * HOUR) // shape.seconds * shape.seconds if shape.seconds >= DAY else now // 60 * 60 - 60
    with shape.oracle(end - shape.seconds, end, args.scale, args.prometheus) as answer:
        return end, {name: answer(question) for name, question in shape.questions(end)}


def call_of(name: str, interface: str, system: str, ask: Ask, answer: Answer) -> Call:
    def difference(body: bytes) -> str | None:
        if interface != PEER:
            return answer.difference(ask.rows(body))
        # The peers have their own rules for rates, the edges of windows and the names of fields.
        return 'no rows' if answer.size() and not ask.rows(body) else None

    return Call(name, interface, system, ask.request, difference)


def from_cold_bucket(args: argparse.Namespace, data: Data, run: Run, scratch: Path) -> str:
    """A table of what each query costs as the first of a process whose caches are empty."""
    rows = [[COLD, 'ms', 'requests', 'in sequence', 'MB']]
    with cold.slow_bucket(args.sextant.absolute().parent, args.bucket_latency_ms) as bucket:
        start = functools.partial(cold.started, args.sextant, bucket, scratch, *FLAGS, *args.flags)
        data.ingest({SEXTANT: start()})
        for call in (call for call in run.calls if call.system == SEXTANT):
            with start() as server:
                try:
                    began, body = time.monotonic(), call.request.fetch(server)
                    elapsed_ms, (requests, in_sequence, size) = (time.monotonic() - began) * 1000, bucket.reads()
                    call.check(body)
                    rows.append([f'{call.name}, {call.language}', *map(report.number, (elapsed_ms, requests, in_sequence, size / 1e6))])
                except Failure as failure:
                    run.fail(call, COLD, failure)
    return report.grid(rows)


def ratios(costs: Table, phases: Mapping[str, Table], candidates: Candidates) -> Iterator[Ratio]:
    if not (peer := next((name for name in costs[CPU] if name != SEXTANT), None)):
        return
    for phase, table in phases.items():
        for interface in NATIVE, SQL:
            names = [name for name, calls in candidates.items() if {interface, PEER} <= {own[0].language for own in calls}]
            found = [table[name].get(interface, math.nan) / max(table[name].get(PEER, math.nan), NOTICED_MS) for name in names]
            if found:
                has_failed = any(map(math.isnan, found))
                yield Ratio(f'{interface} ÷ the peer, worst query, {phase}', math.nan if has_failed else max(found), 3)
                yield Ratio(f'{interface} ÷ the peer, geometric mean, {phase}', math.nan if has_failed else statistics.geometric_mean(found), 0.5)
    yield Ratio('ingestion CPU ÷ the peer', costs[CPU][SEXTANT] / costs[CPU][peer], 0.7)
    yield Ratio('peak memory of ingestion ÷ the peer', costs[MEMORY][SEXTANT] / costs[MEMORY][peer], 1.5)


def growth(times: Mapping[str, Mapping[str, Table]]) -> Iterator[Ratio]:
    for phase, table in times.get(profiles.FEW, {}).items():
        if profiles.SERVICE_GRAPH in table:
            many, few = (times[title][phase][profiles.SERVICE_GRAPH].get(NATIVE, math.nan) for title in (profiles.MANY, profiles.FEW))
            yield Ratio(f"a service's flame graph ÷ that of a tenth of the pods, {phase}", many / few, 3)


def compare(args: argparse.Namespace, times: dict[str, dict[str, Table]], title: str, scratch: Path) -> tuple[list[Ratio], list[str]]:
    """Prints a shape's tables, adds its `times`, and returns its ratios and problems."""
    shape, directory = SHAPES[title], Path(args.data or scratch, title).absolute()
    # Jaeger's lists cover only the last day, so recent data expires.
    stamp = stores.checksum(Path(__file__).parent), args.scale, time.time() // (DAY / 2) if title in traces.SHAPES else None
    end, answers = stores.cached(directory / 'answers.pickle', stamp, lambda: answered(args, shape))
    if args.scale >= 1 and (empty := [name for name, answer in answers.items() if not answer.size()]):
        raise SystemExit(f'{title}: these queries have no rows, and would check nothing: {"; ".join(empty)}')
    data = Data(shape, end, args.scale)
    peers: dict[str, tuple[Path | None, stores.System]] = {
        VICTORIA_METRICS: (args.victoria_metrics, functools.partial(stores.victoria, args.victoria_metrics, VICTORIA_METRICS_FLAGS)),
        VICTORIA_TRACES: (args.victoria_traces, functools.partial(stores.victoria, args.victoria_traces, [])),
        PROMETHEUS: (args.prometheus, functools.partial(servers.prometheus_at, args.prometheus, ()))}
    programs: dict[str, tuple[Path | None, stores.System]] = {SEXTANT: (args.sextant, functools.partial(stores.sextant, args.sextant, FLAGS + args.flags))}
    programs |= {shape.peer.name: peers[shape.peer.name]} if shape.peer else {}
    filled, costs = stores.filled(directory, (stamp, data.end), programs, data.ingest)
    systems = {NATIVE: SEXTANT, SQL: SEXTANT} | ({PEER: shape.peer.name} if shape.peer and shape.peer.name in filled else {})
    candidates = {name: [[call_of(name, interface, systems[interface], ask, answers[name])] for interface, ask in question.asks.items() if interface in systems]
                  for name, question in shape.questions(data.end) if args.queries.search(name)}
    if not candidates:
        raise SystemExit(f'--queries matches none of the queries of {title}: {"; ".join(answers)}')
    run = Run(filled, args.rounds)
    phases = times[title] = run.measure(candidates, costs, scratch / 'empty', is_warm_only=args.warm_only)
    report.report(f'{title}, scale {args.scale:g}', costs, ())
    columns = [(phase, interface) for phase in phases for interface in systems]
    rows = [[f'{title}, CPU ms', 'rows', *(f'{interface}, {phase}' for phase, interface in columns)]]
    for name, calls in candidates.items():
        asked = {own[0].language for own in calls}
        cells = [report.number(phases[phase][name].get(interface), 2) or 'failed' * (interface in asked) for phase, interface in columns]
        rows.append([name, report.number(answers[name].size()), *cells])
    print(report.grid(rows), flush=True)
    if args.bucket_latency_ms is not None:
        print(from_cold_bucket(args, data, run, scratch / 'cold'), flush=True)
    return [*ratios(costs, phases, candidates), *(growth(times) if title == profiles.MANY else ())], run.problems


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for peer in 'victoria-metrics', 'victoria-traces':
        parser.add_argument(f'--{peer}', type=command.file, metavar='BINARY')
    parser.add_argument('--prometheus', type=command.file, default=shutil.which('prometheus'), metavar='BINARY', help='the oracle of metrics (default: that on the PATH)')
    parser.add_argument('--only', nargs='+', choices=SHAPES, default=list(SHAPES), metavar='SHAPE', help=', '.join(SHAPES))
    parser.add_argument('--scale', type=float, default=1, help='multiplies the size of the data')
    parser.add_argument('--bucket-latency-ms', type=int, metavar='MS', help='also read from a cold bucket with this delay, of at most 300')
    args = command.parse(parser)
    if not 0 < args.scale <= SCALE_MAX or not 0 <= (args.bucket_latency_ms or 0) <= 300:
        parser.error(f'--scale must be above 0 and at most {SCALE_MAX}, and --bucket-latency-ms from 0 to 300')
    if not args.prometheus and metrics.SHAPES.keys() & args.only:
        parser.error('the shapes of metrics need --prometheus')
    return args


def main() -> None:
    args = arguments()
    command.run([title for title in SHAPES if title in args.only], functools.partial(compare, args, {}))


if __name__ == '__main__':
    main()
