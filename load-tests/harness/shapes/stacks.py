"""The profiles of each shape, and the judge of their flame graphs."""
import math
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from harness.shapes.columns import (
    WORDS,
    Column,
    Dice,
    Numbers,
    field,
    join,
    runs,
    text,
    varints,
    whole,
)
from harness.shapes.model import Row, Write

FUNCTIONS, SAMPLES, SERVICES = 20_000, 500, 5
# A stack is a library's frames, below the application's, below the framework's. Each service has this many alternatives of this length for each.
LAYERS = (400, 12), (2000, 23), (20, 55)
PERIOD_NS, OBJECT_BYTES = 10**7, 1 << 19
NODES_MAX, PRUNED = 8192, 'other'


class Profile(NamedTuple):
    second: int
    pod: int
    # For each layer and sample, the alternative.
    drawn: Numbers
    values: Numbers


class Program:
    """The functions, and the parts of each service's stacks, innermost first."""

    def __init__(self) -> None:
        rng = Dice()
        self.names = text(join('org/example/', rng.words(FUNCTIONS), '/', rng.words(FUNCTIONS), '/', rng.words(FUNCTIONS), 'Service.', rng.words(FUNCTIONS),
                               np.arange(FUNCTIONS)))
        self.lines = rng.integers(1, 900, FUNCTIONS)
        self.layers = [np.stack([3000 * service + rng.skewed(8000, shape) for service in range(SERVICES)]).astype(np.int16) for shape in LAYERS]


def profiles(pods: int, start: int, end: int, scale: float, *, is_heap: bool) -> Iterator[Profile]:
    """Heaps are sampled at the same second, so that all weigh the same in a mean."""
    rng = Dice()
    for second in range(start, end, 60):
        for pod in range(max(1, round(pods * scale))):
            drawn = np.stack([rng.skewed(count, SAMPLES, 5) for count, _ in LAYERS])
            values = OBJECT_BYTES * (1 + rng.skewed(200, SAMPLES)) if is_heap else np.full(SAMPLES, PERIOD_NS)
            yield Profile(second + (0 if is_heap else pod % 60), pod, drawn, values)


def writes(pods: int, start: int, end: int, scale: float, *, is_heap: bool) -> Iterator[Write]:
    program, ids = Program(), varints(np.arange(1, FUNCTIONS + 1))
    texts, locations = field(6, program.names), field(4, b'\x08', ids, field(4, b'\x08', ids, b'\x10', varints(program.lines)))
    packed = [[runs(ids.take(frames.ravel()), np.full(len(frames), frames.shape[1])) for frames in layer] for layer in program.layers]
    # The names and units of the sample types, and then those of the period.
    strings = ['inuse_objects', 'count', 'inuse_space', 'bytes', 'space', 'bytes'] if is_heap else ['cpu', 'nanoseconds'] * 2
    names = np.arange(1, len(strings), 2)
    types: Column = join(b'\x08', varints(names), b'\x10', varints(names + 1))
    header = whole(field(1, types[:-1])) + whole(field(11, types[-1:])) + whole(field(6, ['', *strings])) + b'\x60' + whole(varints([OBJECT_BYTES if is_heap else PERIOD_NS]))
    for second, pod, drawn, values in profiles(pods, start, end, scale, is_heap=is_heap):
        service = pod % SERVICES
        used = np.unique(np.concatenate([layer[service, np.unique(rows)].ravel() for layer, rows in zip(program.layers, drawn, strict=True)]))
        amounts = field(2, varints(values // OBJECT_BYTES), varints(values)) if is_heap else field(2, varints(values))
        samples = field(2, field(1, *(layer[service].take(rows) for layer, rows in zip(packed, drawn, strict=True))), amounts)
        functions = field(5, b'\x08', ids.take(used), b'\x10', varints(1 + len(strings) + np.arange(len(used))))
        name = f'{WORDS[service]}{{namespace=team-{service},pod={WORDS[service]}-{pod}}}'
        yield ({'name': name, 'from': second, 'until': second + 60, 'format': 'pprof'},
               b''.join([header, *map(whole, (samples, locations.take(used), functions, texts.take(used)))]))


class Tree(NamedTuple):
    """Stacks, by their service and alternatives, with their values. A right flame graph has their heaviest nodes."""
    services: Numbers
    drawn: Numbers
    values: Numbers
    # Means are rounded.
    rounding: float

    def size(self) -> int:
        return len(self.values)

    def difference(self, found: list[Row]) -> str | None:
        """The nodes come level by level. Each has its `name`, its `total`, its `self` and the position of its `parent`."""
        program = Program()
        depths = [(layer, at) for layer in reversed(range(len(LAYERS))) for at in reversed(range(LAYERS[layer][1]))]
        children: dict[int, dict[str, int]] = {}
        for position, node in enumerate(found[1:], 1):
            children.setdefault(node['parent'], {})[node['name']] = position
        lightest_kept, heaviest_pruned, waiting = math.inf, 0.0, [(0, 0, np.arange(len(self.values)))]
        while waiting:
            position, depth, stacks = waiting.pop()
            node, total, own = found[position], self.values[stacks].sum(), children.get(position, {})
            if abs(node['total'] - total) > self.rounding:
                return f'{node["name"]} at depth {depth} has {node["total"]} instead of {total}'
            # All stacks are equally deep.
            if node['self'] != (depth == len(depths)) * node['total'] or node['self'] + sum(found[child]['total'] for child in own.values()) != node['total']:
                return f'the callees of {node["name"]} at depth {depth} do not add up'
            lightest_kept = min(lightest_kept, total)
            if depth < len(depths):
                layer, at = depths[depth]
                callees = program.layers[layer][self.services[stacks], self.drawn[layer, stacks], at]
                order = np.argsort(callees, kind='stable')
                functions, firsts = np.unique(callees[order], return_index=True)
                by_function = dict(zip(program.names.take(functions).to_pylist(), np.split(stacks[order], firsts[1:]), strict=True))
                for name, child in own.items():
                    if name != PRUNED:
                        waiting.append((child, depth + 1, by_function.pop(name)))
                heaviest_pruned = max([heaviest_pruned, *(self.values[rest].sum() for rest in by_function.values())])
        if heaviest_pruned and (heaviest_pruned > lightest_kept + 2 * self.rounding or len(found) < NODES_MAX / 2):
            return f'it has {len(found)} nodes, and lacks one of {heaviest_pruned} although it has one of {lightest_kept}'
        return None
