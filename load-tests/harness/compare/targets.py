"""Prints ratios beside their targets."""
import math
from collections.abc import Mapping
from typing import NamedTuple

from harness.compare import report


class Ratio(NamedTuple):
    name: str
    # NaN if one of its queries failed.
    value: float
    target: float
    # Those that the target is for. Without any, it is for all.
    datasets: tuple[str, ...] = ()


def markdown(by_dataset: Mapping[str, list[Ratio]]) -> str:
    def cell(dataset: str, ratio: Ratio) -> str:
        if math.isnan(ratio.value):
            return 'failed'
        text = report.number(ratio.value, 2)
        if ratio.datasets and dataset not in ratio.datasets:
            return f'({text})'
        return f'**{text}**' if ratio.value > ratio.target else text

    cells = {(ratio.name, dataset): cell(dataset, ratio) for dataset, ratios in by_dataset.items() for ratio in ratios}
    targets = {ratio.name: ratio.target for ratios in by_dataset.values() for ratio in ratios}
    rows = [[name, f'{target:g}', *(cells.get((name, dataset), '') for dataset in by_dataset)] for name, target in targets.items()]
    remark = ', and those in parentheses have none' * any(text.startswith('(') for text in cells.values())
    return report.grid([['ratio', 'target', *by_dataset], *rows]) + f'\n\nBold figures miss their target{remark}.'
