"""Shapes of data, their questions, and right answers."""
import contextlib
import json
import math
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple, Protocol
from urllib.parse import urlencode

from harness.compare.restarts import Request

HOUR, DAY = 3600, 86400
# The interfaces: the signal's own API in Sextant, Sextant's SQL, and the peer's.
NATIVE, SQL, PEER = 'own API', 'SQL', 'peer'
# The one column of a row that may be rounded. Servers add in any order.
VALUE, TOLERANCE = 'value', 1e-9

Row = Mapping[str, Any]
# The parameters and the body of a write. `None` stands for a flush.
Write = tuple[Mapping[str, object], bytes] | None
# It gets the first and last Unix second, and a scale.
Writes = Callable[[int, int, float], Iterator[Write]]


class Answer(Protocol):
    def size(self) -> int: ...

    def difference(self, found: list[Row]) -> str | None: ...


class Ask(NamedTuple):
    request: Request
    rows: Callable[[bytes], list[Row]]


class Question(NamedTuple):
    asks: dict[str, Ask]
    # What the shape's oracle needs to know. That of metrics just gets the same request.
    for_oracle: Any = None


class Peer(NamedTuple):
    name: str
    write_path: str


class Shape(NamedTuple):
    seconds: int
    writes: Writes
    # It gets the same, and the path of Prometheus.
    oracle: Callable[[int, int, float, Path], contextlib.AbstractContextManager[Callable[[Question], Answer]]]
    # It gets the last second.
    questions: Callable[[int], Iterator[tuple[str, Question]]]
    write_path: str
    headers: dict[str, str]
    peer: Peer | None = None


def by_key(rows: list[Row]) -> dict[tuple[tuple[str, str], ...], float]:
    return {tuple(sorted((name, str(cell)) for name, cell in row.items() if name != VALUE and cell is not None)): float(row.get(VALUE, 0)) for row in rows}


class Rows(NamedTuple):
    """In any order. With a limit, any that many of them are right."""
    rows: list[Row]
    limit: int | None = None

    def size(self) -> int:
        return min(len(self.rows), self.limit or len(self.rows))

    def difference(self, found: list[Row]) -> str | None:
        expected, values = by_key(self.rows), by_key(found)
        for key, value in values.items():
            if (right := expected.get(key)) is None:
                return f'{dict(key)} should not be there'
            if not math.isclose(value, right, rel_tol=TOLERANCE) and not (math.isnan(value) and math.isnan(right)):
                return f'{dict(key)} has {value} instead of {right}'
        if len(values) < len(found):
            return 'rows are repeated'
        if len(found) != self.size():
            missing = next((f', without {dict(key)}' for key in expected if key not in values), '')
            return f'{len(found)} rows instead of {self.size()}{missing}'
        return None


def get(path: str, rows: Callable[[Any], list[Row]], **params: object) -> Ask:
    return Ask(Request(f'{path}?{urlencode(params)}'), lambda body: rows(json.loads(body)))


def sql(statement: str, end: int = 0, seconds: int = 0, columns: tuple[str, ...] = ()) -> dict[str, Ask]:
    """`$time` in the statement stands for the range. With `columns`, only those are compared."""
    since, until = (time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(at)) for at in (end - seconds, end))
    statement = statement.replace('$time', f"time > '{since}' AND time <= '{until}'")
    return {SQL: get('/api/v1/sql', lambda rows: [{name: row[name] for name in columns or row} for row in rows], query=statement)}
