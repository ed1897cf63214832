"""Compares the queries that Search makes for an id with the exact ones; see load-tests/README.md.

It exits with 1 unless every query finds just the row with that id.
"""
import contextlib
import math
import random
import sys
import uuid
from typing import NamedTuple

from harness.compare import report
from harness.compare.runner import Query
from harness.growth import measure, queries, rows, sites
from harness.growth.cluster import HOUR, MINUTE, Writes, periods
from harness.traces.otlp import field

LINES, SPANS, WORKLOADS, REPLICAS = 1_000_000, 300_000, 20, 5
# The limits of Search's panels, and its selector.
LINES_MAX, TRACES_MAX, STREAMS = 200, 50, '{service_name=~".+"}'
# By kind. No other row has these ids.
WANTED = {'a number': '81212787', 'a UUID': '5d0c7f3a-91be-4c26-8a47-e3b1f09d6c52'}


class Panel(NamedTuple):
    """`ID` stands for the id. Search's queries are those of ui/src/lib/search.ts."""
    exact: str
    search: str


WORDS, VALUE, TRACES = 'lines with these words', 'lines with this value', 'spans'
PANELS = {
    WORDS: Panel(STREAMS + ' |= "ID"', STREAMS + ' |~ "(?i)ID"'),
    VALUE: Panel(STREAMS + ' | order="ID"', STREAMS + ' | __any__="ID"'),
    TRACES: Panel('{ span.order.id = "ID" }', r'{ .* =~ `(?is).*\bID\b.*` }'),
}
WITH_VALUE = 'the order was shipped'


def with_words(order: str) -> str:
    return f'{{"level":"info","msg":"the order was paid","order":"{order}"}}'


def entries(order: str) -> list[bytes]:
    """One line has the id in its text, and one in its metadata."""
    return [field(2, with_words(order).encode()), field(2, WITH_VALUE.encode()) + field(3, field(1, b'order') + field(2, order.encode()))]


def trace_id(order: str) -> bytes:
    return random.Random(order).randbytes(16)


def writes(seconds: range, scale: float) -> Writes:
    rng = random.Random(1)
    workloads = [[rows.Pod('eu', 'shop', f'service-{i}', f'service-{i}-{j}', f'node-{j}') for j in range(REPLICAS)] for i in range(WORKLOADS)]
    pods = [pod for replicas in workloads for pod in replicas]

    def orders(count: float, minute: range) -> list[str]:
        """Their numbers are even, unlike the wanted one."""
        return [str(rng.randrange(10**7, 10**8, 2) if number % 2 else uuid.UUID(int=rng.getrandbits(128)))
                for number in rows.due(count * scale / len(seconds), minute)]

    for minute in periods(seconds, MINUTE):
        streams = {pod: [entry for order in orders(LINES / 2 / len(pods), minute) for entry in entries(order)] for pod in pods}
        traced = {rng.randbytes(16): order for order in orders(SPANS / rows.SPANS_PER_TRACE, minute)}
        if seconds[len(seconds) // 2] in minute:
            for order in WANTED.values():
                streams[pods[0]] += entries(order)
                traced[trace_id(order)] = order
        yield rows.push(rng, minute, streams)
        yield rows.spans(rng, minute, workloads, {one: {'order.id': order} for one, order in traced.items()})


def query(panel: str, text: str, order: str, seconds: range) -> Query:
    text = text.replace('ID', order)
    if panel == TRACES:
        call = queries.get('/tempo/api/search', queries.traces_of, q=text, start=seconds.start, end=seconds.stop, limit=TRACES_MAX)
    else:
        call = queries.get('/loki/api/v1/query_range', queries.lines_of, query=text, start=seconds.start, end=seconds.stop, limit=LINES_MAX)
    found = {WORDS: with_words(order), VALUE: WITH_VALUE, TRACES: int(trace_id(order).hex(), 16)}
    return queries.query(call, expected=queries.unordered([found[panel]]))


def print_ratios(run: measure.Run) -> None:
    [column] = run.sites
    titles = [title for title in run.figures if title.startswith(('cold', 'warm, CPU'))]
    lines = [[column[0], *(cell for title in titles for cell in (title, 'exact', 'ratio'))]]
    for kind in WANTED:
        for name, panels in ({panel: [panel] for panel in PANELS} | {'all panels': list(PANELS)}).items():
            lines.append([f'{kind}, {name}'])
            for title in titles:
                search, exact = (sum(run.figures[title][f'{kind}, {panel}, {way}'].get(column, math.nan) for panel in panels) for way in ('search', 'exact'))
                lines[-1] += [report.number(search), report.number(exact), measure.ratio(search, exact)]
    print(report.grid(lines), flush=True)


def main() -> None:
    args = measure.parser_of(__doc__, is_fleet=False).parse_args()
    problems = []
    with contextlib.ExitStack() as stack:
        workshop = sites.Workshop(args, stack)
        seconds = range(workshop.end - HOUR, workshop.end)
        for program, site in workshop.sites('orders', args.scale, writes(seconds, args.scale)).items():
            run = measure.Run(workshop, {'orders': {program: site}})
            run.measure({f'{kind}, {name}, {way}': query(name, text, order, seconds)
                         for kind, order in WANTED.items() for name, panel in PANELS.items() for way, text in panel._asdict().items()})
            print_ratios(run)
            problems += run.problems
    sys.exit('\n'.join(dict.fromkeys(problems)) or 0)


if __name__ == '__main__':
    main()
