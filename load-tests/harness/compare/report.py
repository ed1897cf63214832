"""Prints the figures of a build beside those of other servers."""
import math
import statistics
from collections.abc import Collection

BUILD = 'build'
# The start of a cluster's name.
CLUSTER = 'replication'
CPU, MEMORY, STORED, MEAN = 'CPU s, with flush and merge', 'peak memory, MiB', 'MB stored', 'queries, geometric mean'

# Figures by row and server.
Table = dict[str, dict[str, float]]


def columns(table: Table) -> list[str]:
    return list(dict.fromkeys(name for cells in table.values() for name in cells))


def ratios(table: Table, name: str, queries: Collection[str]) -> dict[str, float]:
    """The first server's cost as a multiple of another's, or a cluster's as a multiple of the first server's."""
    first = columns(table)[0]
    above, below = (name, first) if name.startswith(CLUSTER) else (first, name)
    found = {row: cells[above] / cells[below] for row, cells in table.items() if cells.get(above, 0) > 0 and cells.get(below, 0) > 0}
    of_queries = [found[row] for row in queries if row in found]
    return found | ({MEAN: statistics.geometric_mean(of_queries)} if of_queries else {})


def number(figure: float | None, digits_max: int = 3) -> str:
    if figure is None or math.isnan(figure):
        return ''
    digits = 0 if figure >= 100 or isinstance(figure, int) else 1 if figure >= 10 else 2 if figure >= 1 else digits_max
    return f'{figure:,.{digits}f}'


def line(cells: list[str]) -> str:
    return '| ' + ' | '.join(cell.replace('|', r'\|') for cell in cells) + ' |'


def grid(rows: list[list[str]]) -> str:
    """A Markdown table whose first row is its header."""
    header, *lines = map(line, rows)
    return '\n'.join(['', header, '|---|' + '--:|' * (len(rows[0]) - 1), *lines])


def markdown(title: str, table: Table, queries: Collection[str]) -> str:
    first, *names = columns(table)
    others = {name: ratios(table, name, queries) for name in names}
    rows = [[title, first, *(cell for name in others for cell in (name, 'ratio'))]]
    for row in [*table, MEAN] if any(MEAN in found for found in others.values()) else table:
        cells = table.get(row, {})
        rows.append([row, number(cells.get(first))])
        for name, found in others.items():
            rows[-1] += [number(cells.get(name)), number(found.get(row), 2)]
    return grid(rows)


def report(title: str, table: Table, queries: Collection[str]) -> None:
    print(markdown(title, table, queries), flush=True)
