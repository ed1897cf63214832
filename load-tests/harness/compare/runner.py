"""Sends the same requests to each server, checks their answers, and measures both."""
import concurrent.futures
import contextlib
import dataclasses
import http.client
import itertools
import math
import statistics
import time
import urllib.error
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from harness import programs
from harness.compare import answers, report
from harness.compare.answers import Digest
from harness.compare.report import CPU, MEMORY, STORED, Table
from harness.compare.servers import Server, Start

HEAD, BLOCKS = 'the head', 'blocks'
PHASES = {'head': [HEAD], 'blocks': [BLOCKS], 'both': [HEAD, BLOCKS]}
SENDING, SECONDS, RETRIES, WRITTEN = 'CPU s, sending', 'seconds, sending', 'retries', 'MB written to disks'
RETRIES_MAX = 120
# Cheap queries repeat for this long, so that a garbage collector's share counts.
ROUND_SECONDS = 0.1

# A path and a body.
Request = tuple[str, bytes]


class Query(NamedTuple):
    # Returns the response, or None if the server has no such query. Only this is timed.
    ask: Callable[[Server], Any]
    digest: Callable[[Any], Digest] = int
    expected: Digest | None = None


class Size(NamedTuple):
    """The amount of input. Stored bytes are stated per `unit`, and CPU time per `lot`."""
    units: int
    unit: str
    lot: str
    units_per_lot: float


class Work(NamedTuple):
    connections: list[list[Request]]
    headers: dict[str, str]
    queries: dict[str, Query]
    # The option of the Victoria peer, and its path for writes.
    peer: tuple[str, str] | None = None
    requests_per_second: float = math.inf
    size: Size | None = None
    for_victoria: 'Work | None' = None


class Times(NamedTuple):
    cpu_ms: float
    median_ms: float
    max_ms: float


@dataclasses.dataclass
class Result:
    costs: Table = dataclasses.field(default_factory=dict)
    # By phase, query and server.
    times: dict[str, dict[str, dict[str, Times]]] = dataclasses.field(default_factory=dict)
    problems: list[str] = dataclasses.field(default_factory=list)
    # Differences that a peer's own rules may explain.
    remarks: list[str] = dataclasses.field(default_factory=list)

    def queries(self, phase: str, figure: str) -> Table:
        return {row: {name: getattr(one, figure) for name, one in cells.items()} for row, cells in self.times.get(phase, {}).items() if cells}

    def table(self) -> Table:
        return self.costs | self.queries(BLOCKS, 'cpu_ms')

    def markdown(self, title: str, *, with_latency: bool) -> str:
        parts = [report.markdown(title, self.table(), self.times.get(BLOCKS, {}))]
        further = {f'{HEAD}, CPU ms': self.queries(HEAD, 'cpu_ms')}
        for phase in self.times if with_latency else ():
            further |= {f'{phase}, median ms': self.queries(phase, 'median_ms'), f'{phase}, longest ms': self.queries(phase, 'max_ms')}
        parts += [report.markdown(f'{title} from {name}', table, table) for name, table in further.items() if table]
        if findings := self.problems + self.remarks:
            parts += ['', *(f'- {finding}' for finding in findings)]
        if any(self.times.values()):
            parts += ['', f"No {'other ' if findings else ''}result differs from another server's or from the generator's."]
        return '\n'.join(parts)


class Ingestion:
    """The cost of one server's writes. Queries between `send` and `store` add only to its peak memory."""

    def __init__(self, server: Server, work: Work) -> None:
        self.server = server
        self.work = work.for_victoria if server.is_victoria and work.for_victoria else work
        self.figures = dict.fromkeys((SENDING, CPU, MEMORY, WRITTEN, STORED), 0.0)

    def counters(self) -> dict[str, float]:
        found = {CPU: self.server.cpu(), WRITTEN: self.server.written() / 1e6}
        if self.server.by_role:
            found |= {f'CPU s, {role}s': sum(map(programs.cpu_seconds, pids)) for role, pids in self.server.by_role.items()}
            found['MB sent to ingesters'] = self.server.received_by_ingesters() / 1e6
        return found

    @contextlib.contextmanager
    def counted(self) -> Iterator[None]:
        before = self.counters()
        yield
        for row, figure in self.counters().items():
            self.figures[row] = self.figures.get(row, 0) + figure - before[row]

    def send(self) -> None:
        began = time.monotonic()
        with self.counted(), concurrent.futures.ThreadPoolExecutor(len(self.work.connections)) as pool:
            retries = sum(pool.map(lambda requests: send(self.server, self.work, requests), self.work.connections))
        self.figures |= {SENDING: self.figures[CPU], SECONDS: time.monotonic() - began, RETRIES: retries,
                         'peak memory while sending, MiB': self.server.peak_mib()}

    def store(self, *steps: Callable[[], object]) -> None:
        with self.counted():
            for step in steps:
                step()
        self.figures |= {MEMORY: self.server.peak_mib(), STORED: self.server.stored_bytes() / 1e6}
        if size := self.work.size:
            self.figures[f'CPU s per {size.lot}'] = self.figures[CPU] * size.units_per_lot / size.units
            self.figures[f'bytes stored per {size.unit}'] = self.figures[STORED] * 1e6 / size.units
        elif self.work.connections:
            self.figures['CPU µs per request'] = self.figures[CPU] * 1e6 / sum(map(len, self.work.connections))
        self.server.reopen()


def measure(starts: Mapping[str, Start], work: Work, rounds: int, queries_from: str) -> Result:
    """Servers ingest one after the other. The first is the reference for results and ratios."""
    result = Result()
    phases = PHASES[queries_from] if rounds and work.queries else []
    with contextlib.ExitStack() as stack:
        running, ingestions = {}, {}
        for name, start in starts.items():
            server = running[name] = stack.enter_context(start)
            ingestion = ingestions[name] = Ingestion(server, work)
            ingestion.send()
            if HEAD in phases:
                with ingestion.counted():
                    server.rest()
            else:
                ingestion.store(server.settle)
        for phase in phases:
            result.times[phase] = {row: in_turns(check(running, f'{row}, from {phase}', query, result), query, rounds)
                                   for row, query in work.queries.items()}
            for ingestion in ingestions.values() if phase == HEAD else ():
                ingestion.store(ingestion.server.settle)
        for name, ingestion in ingestions.items():
            if phases:
                ingestion.figures['peak memory after queries, MiB'] = max(ingestion.figures[MEMORY], ingestion.server.peak_mib())
            for row, figure in ingestion.figures.items():
                result.costs.setdefault(row, {})[name] = figure
    return result


def send(server: Server, work: Work, requests: list[Request]) -> int:
    """Sends on one connection, and returns the number of retries."""
    began, retries = time.monotonic(), 0
    own_path = server.write_path or (work.peer[1] if work.peer and server.is_victoria else '')
    scheme, _, address = server.write_url.partition('://')
    connect = http.client.HTTPSConnection if scheme == 'https' else http.client.HTTPConnection
    with contextlib.closing(connect(address, timeout=120)) as connection:
        for number, (path, body) in enumerate(requests):
            time.sleep(max(0, began + number * len(work.connections) / work.requests_per_second - time.monotonic()))
            for _ in range(RETRIES_MAX):
                connection.request('POST', own_path or path, body, work.headers)
                reply = connection.getresponse()
                text = reply.read()
                if reply.status != 429 and reply.status < 500:
                    break
                retries += 1
                time.sleep(0.5)
            if reply.status >= 300:
                raise SystemExit(f'{own_path or path}: {reply.status} {text[:300]!r}')
    return retries


def ingest_in_turns(running: dict[str, Server], work: Work, turns: int, turn_seconds: float = 0) -> dict[str, float]:
    """Returns each server's CPU seconds for the requests and a flush. They take turns, because the machine's speed varies."""
    requests = [one for row in itertools.zip_longest(*work.connections) for one in row if one]
    before, order = {name: server.cpu() for name, server in running.items()}, list(running.values())
    for turn in range(turns):
        end = time.monotonic() + turn_seconds
        order.reverse()
        for server in order:
            send(server, work, requests[turn * len(requests) // turns:(turn + 1) * len(requests) // turns])
        time.sleep(max(0, end - time.monotonic()))
    # Work that a server does once in a turn covers the last rows too.
    time.sleep(2 * turn_seconds)
    for server in order:
        server.flush()
    return {name: server.cpu() - before[name] for name, server in running.items()}


def check(running: dict[str, Server], row: str, query: Query, result: Result) -> dict[str, Server]:
    """Runs a query once, which also warms the caches. Returns the servers that answered."""
    answered, right = {}, query.expected
    for name, server in running.items():
        try:
            response = query.ask(server)
        except urllib.error.HTTPError as error:
            (result.remarks if server.is_foreign else result.problems).append(f'{row}: {name} rejected it: {error.code} {error.read(100)!r}')
            continue
        if response is None:
            continue
        answered[name], digest = server, query.digest(response)
        if right is None:
            right = digest
        elif not answers.is_equal(digest, right):
            # Victoria's servers have their own rules for rates and at the edges of windows.
            is_explained = server.is_foreign or (server.is_victoria and bool(answers.size(digest)) == bool(answers.size(right)))
            (result.remarks if is_explained else result.problems).append(f'{row}: the results differ: {name} has {digest} instead of {right}')
    return answered


def in_turns(running: dict[str, Server], query: Query, rounds: int) -> dict[str, Times]:
    """The servers take turns, because the machine's speed varies."""
    turns = [{name: timed(server, query.ask) for name, server in running.items()} for _ in range(rounds)]
    found = {}
    for name in running:
        cpu_ms, median_ms, max_ms = zip(*(turn[name] for turn in turns), strict=True)
        found[name] = Times(statistics.median(cpu_ms), statistics.median(median_ms), max(max_ms))
    return found


def timed(server: Server, ask: Callable[[Server], object]) -> Times:
    before, end = server.cpu(), time.monotonic() + ROUND_SECONDS
    walls_ms: list[float] = []
    while not walls_ms or time.monotonic() < end:
        began = time.monotonic()
        ask(server)
        walls_ms.append((time.monotonic() - began) * 1000)
    return Times((server.cpu() - before) * 1000 / len(walls_ms), statistics.median(walls_ms), max(walls_ms))
