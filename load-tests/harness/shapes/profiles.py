"""The questions about profiles. The oracle adds up the generator's stacks."""
import collections
import contextlib
import functools
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from harness.compare.restarts import Request
from harness.shapes import stacks
from harness.shapes.columns import WORDS
from harness.shapes.model import (
    HOUR,
    NATIVE,
    VALUE,
    Answer,
    Ask,
    Question,
    Row,
    Rows,
    Shape,
    sql,
)
from harness.shapes.stacks import SERVICES, Profile, Tree

CPU, HEAP = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds', 'memory:inuse_space:bytes:space:bytes'
MANY, FEW, SERVICE_GRAPH = 'profiles', 'few-profiles', 'a service, an hour'
TOP = 10


@contextlib.contextmanager
def oracle(pods: int, start: int, end: int, scale: float, _: Path, *, is_heap: bool) -> Iterator[Callable[[Question], Answer]]:
    profiles = list(stacks.profiles(pods, start, end, scale, is_heap=is_heap))
    yield lambda question: question.for_oracle(profiles)


def pyroscope(method: str, rows: Callable[[Any], list[Row]], end: int, seconds: int, **message: object) -> dict[str, Ask]:
    body = json.dumps({'start': (end - seconds) * 1000, 'end': end * 1000 - 1, **message}).encode()
    return {NATIVE: Ask(Request(f'/querier.v1.QuerierService/{method}', body), lambda response: rows(json.loads(response)))}


def nodes(body: Any) -> list[Row]:
    """See `Tree.difference`."""
    graph = body['flamegraph']
    found: list[Row] = []
    # The starts of the previous level's nodes.
    above: list[int] = []
    for level in graph['levels']:
        gaps, totals, selves, names = np.array(level['values'], np.int64).reshape(-1, 4).T
        starts = np.cumsum(gaps + totals) - totals
        parents = len(found) - len(above) + np.searchsorted(above, starts, 'right') - 1
        found += [{'name': graph['names'][name], 'total': total, 'self': own, 'parent': parent}
                  for name, total, own, parent in np.stack([names, totals, selves, parents], 1).tolist()]
        above = starts.tolist()
    return found


def tree(profiles: list[Profile], divisor: int = 1) -> Tree:
    services = np.repeat([one.pod % SERVICES for one in profiles], stacks.SAMPLES)
    return Tree(services, np.hstack([one.drawn for one in profiles]), np.hstack([one.values for one in profiles]) / divisor, 0 if divisor == 1 else 100)


def totals(profiles: list[Profile]) -> Answer:
    """A point has the profiles that started in the minute up to it."""
    sums: collections.Counter[tuple[str, int]] = collections.Counter()
    for one in profiles:
        sums[WORDS[one.pod % SERVICES], -(-one.second // 60)] += int(one.values.sum())
    return Rows([{'service': service, 'minute': minute, VALUE: total} for (service, minute), total in sums.items()])


def top_functions(profiles: list[Profile]) -> Answer:
    program, (services, drawn, values, _) = stacks.Program(), tree(profiles)
    sums = np.bincount(program.layers[0][services, drawn[0], 0], values)
    return Rows([{'function': program.names[at].as_py(), VALUE: sums[at]} for at in np.flatnonzero(sums >= np.sort(sums)[-TOP])], TOP)


def questions(end: int, *, is_heap: bool) -> Iterator[tuple[str, Question]]:
    def flame(selector: str, is_selected: Callable[[int], bool], seconds: int) -> Question:
        def answer(profiles: list[Profile]) -> Answer:
            return tree([one for one in profiles if is_selected(one.pod) and one.second >= end - seconds], seconds // 60 if is_heap else 1)

        return Question(pyroscope('SelectMergeStacktraces', nodes, end, seconds, profileTypeID=kind, labelSelector=selector), answer)

    def points(body: Any) -> list[Row]:
        return [{'service': one['labels'][0][VALUE], 'minute': int(point['timestamp']) // 60_000, VALUE: point[VALUE]} for one in body['series'] for point in one['points']]

    kind = HEAP if is_heap else CPU
    types = [HEAP, 'memory:inuse_objects:count:space:bytes'] if is_heap else [CPU]
    yield 'types', Question(pyroscope('ProfileTypes', lambda body: [{'id': one['ID']} for one in body['profileTypes']], end, HOUR), lambda _: Rows([{'id': one} for one in types]))
    yield 'services', Question(pyroscope('LabelValues', lambda body: [{'text': name} for name in body['names']], end, HOUR, name='service_name'),
                               lambda profiles: Rows([{'text': name} for name in {WORDS[one.pod % SERVICES] for one in profiles}]))
    yield 'totals by service', Question(pyroscope('SelectSeries', points, end, HOUR, profileTypeID=kind, labelSelector='{}', groupBy=['service_name'], step=60), totals)
    yield 'a pod, five minutes', flame('{pod="account-0"}', lambda pod: pod == 0, 300)
    yield 'a pod, an hour', flame('{pod="account-0"}', lambda pod: pod == 0, HOUR)
    yield 'a service, five minutes', flame('{service_name="account"}', lambda pod: pod % SERVICES == 0, 300)
    yield SERVICE_GRAPH, flame('{service_name="account"}', lambda pod: pod % SERVICES == 0, HOUR)
    yield 'all, an hour', flame('{}', lambda _: True, HOUR)
    yield 'top functions', Question(sql(f"""SELECT stack[-1] AS function, sum(value) AS value FROM profiles WHERE profile_type = '{kind}' AND $time
                                            GROUP BY 1 ORDER BY 2 DESC LIMIT {TOP}""", end, HOUR + 1), top_functions)


def shape(pods: int, *, is_heap: bool = False) -> Shape:
    return Shape(HOUR, functools.partial(stacks.writes, pods, is_heap=is_heap), functools.partial(oracle, pods, is_heap=is_heap),
                 functools.partial(questions, is_heap=is_heap), '/ingest', {})


SHAPES = {FEW: shape(5), MANY: shape(50), 'heap': shape(50, is_heap=True)}
