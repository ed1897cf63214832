"""Reduces a dataset's figures to the ratios that the project has targets for."""
import math
import statistics
from collections.abc import Callable, Iterable, Iterator, Mapping

from harness.compare.report import CPU, MEMORY, STORED, Table
from harness.compare.restarts import NOTICED_MS
from harness.compare.stores import SEXTANT
from harness.compare.targets import Ratio
from harness.logs.languages import LOGQL, SQL
from harness.logs.shapes import POD_LOGS, PUBLIC, PUBLIC_PODS
from harness.logs.systems import CLICKHOUSE, VICTORIA_LOGS

SQL_PLANNING_MS = 10


def over_queries(table: Table, reduce: Callable[[Iterable[float]], float], ratio: Callable[[dict[str, float]], float]) -> float:
    try:
        return reduce([ratio(times) for times in table.values()])
    except KeyError:
        return math.nan


def of_queries(phase: str, table: Table, language: str, peers: list[str]) -> Iterator[Ratio]:
    def mean(peer: str) -> float:
        return over_queries(table, statistics.geometric_mean, lambda ms: ms[language] / ms[peer])

    for peer in peers:
        yield Ratio(f'{language} ÷ {peer}, geometric mean, {phase}', mean(peer), 0.5)
    if peers:
        worst = over_queries(table, max, lambda ms: ms[language] / max(NOTICED_MS, min(ms[peer] for peer in peers)))
        yield Ratio(f'{language} ÷ the faster peer, worst query, {phase}', worst, 3)


def ratios(costs: Table, phases: Mapping[str, Table]) -> Iterator[Ratio]:
    peers = [name for name in costs[CPU] if name != SEXTANT]
    for phase, table in phases.items():
        for language in LOGQL, SQL:
            yield from of_queries(phase, table, language, peers)
        yield Ratio(f'{SQL} ÷ {LOGQL}, worst query, {phase}', over_queries(table, max, lambda ms: max(0, ms[SQL] - SQL_PLANNING_MS) / ms[LOGQL]), 1.3)
    for name, row, peer, target, datasets in (
        ('ingestion CPU', CPU, VICTORIA_LOGS, 0.7, (PUBLIC, PUBLIC_PODS, POD_LOGS)),
        ('peak memory of ingestion', MEMORY, VICTORIA_LOGS, 1, ()),
        ('stored bytes', STORED, CLICKHOUSE, 0.6, (PUBLIC,)),
        ('stored bytes', STORED, VICTORIA_LOGS, 1, (POD_LOGS,)),
    ):
        if peer in peers:
            yield Ratio(f'{name} ÷ {peer}', costs[row][SEXTANT] / costs[row][peer], target, datasets)
