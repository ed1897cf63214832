"""Times queries on stores that outlive their servers, warm and after a restart, and checks every response."""
import contextlib
import http.client
import statistics
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote_plus

from harness.compare import runner
from harness.compare.report import Table
from harness.compare.servers import Server
from harness.compare.signals import JSON
from harness.compare.stores import Store, System

WARM, RESTARTED = 'warm', 'after a restart'
START = "CPU ms of a start, beyond an empty store's"
# No user notices less, so a peer's time counts as at least this much.
NOTICED_MS = 10
# A process counts as idle after this long without work.
QUIET_SECONDS = 0.2
# Once a query has taken this much CPU time, it has no further rounds.
ROUNDS_MS_MAX = 3000
TIMEOUT_SECONDS = 660


class Failure(Exception):
    """A response is wrong, or the query was refused."""


class Request(NamedTuple):
    # With its parameters.
    path: str
    body: bytes | None = None

    def fetch(self, server: Server) -> bytes:
        request = urllib.request.Request(server.read_url + self.path, self.body, JSON if self.body else {})
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as reply:
                return bytes(reply.read())
        except urllib.error.HTTPError as error:
            raise Failure(f'refused with {error.code} {error.read(300).decode(errors="replace").strip()}') from error
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f'refused with {error!r}') from error

    def text(self) -> str:
        return f'{unquote_plus(self.path)} {(self.body or b"").decode()}'.strip()


class Call(NamedTuple):
    """One query in one language."""
    name: str
    language: str
    system: str
    request: Request
    # Says how a response differs from the right one.
    difference: Callable[[bytes], str | None]

    def check(self, body: bytes) -> None:
        try:
            difference = self.difference(body)
        except (ValueError, LookupError, TypeError) as error:
            raise Failure(f'wrong: {error!r} in a response that ends with {body[-200:]!r}') from error
        if difference:
            raise Failure(f'wrong: {difference}')

    def cpu_ms(self, server: Server, *, is_repeated: bool) -> float:
        """Responses are checked afterwards, so that the server does not idle during the measurement."""
        bodies = set()
        if is_repeated:
            cpu_ms = runner.timed(server, lambda _: bodies.add(self.request.fetch(server))).cpu_ms
        else:
            before = server.cpu()
            bodies.add(self.request.fetch(server))
            # Work that goes on after the response counts too, such as filling a cache.
            server.wait_until_idle(QUIET_SECONDS / 4)
            cpu_ms = (server.cpu() - before) * 1000
        for body in bodies:
            self.check(body)
        return cpu_ms


# For each query and language, the calls to try. The first that gives the right result is timed, and the last must.
Candidates = Mapping[str, list[list[Call]]]


class Run:
    """A query that fails has a problem instead of a time."""

    def __init__(self, stores: Mapping[str, Store], rounds: int) -> None:
        self.stores, self.rounds = stores, rounds
        # Those that were right when warm.
        self.calls: list[Call] = []
        self.problems: list[str] = []

    def fail(self, call: Call, phase: str, failure: Failure) -> None:
        self.problems.append(f'{call.name}, {call.language}, {phase}: {failure}. The request was {call.request.text()!r}')

    def measure(self, candidates: Candidates, costs: Table, scratch: Path, *, is_warm_only: bool) -> dict[str, Table]:
        """Returns the CPU ms by phase, and adds those of a start to `costs`."""
        phases = {WARM: self.warm(candidates)}
        if not is_warm_only:
            costs[START] = self.start_ms(scratch)
            phases[RESTARTED] = self.after_restart(list(candidates), costs[START])
        return phases

    def warm(self, candidates: Candidates) -> Table:
        table: Table = {}
        with contextlib.ExitStack() as stack:
            running = {name: stack.enter_context(store.system(store.directory)) for name, store in self.stores.items()}
            for server in running.values():
                server.wait_until_idle(QUIET_SECONDS)
            for name, by_language in candidates.items():
                calls = {call.language: call for own in by_language if (call := self.first_right(own, running[own[0].system]))}
                times: dict[str, list[float]] = {language: [] for language in calls}
                # The servers take turns, because the machine's speed varies.
                for language in [*calls] * self.rounds:
                    try:
                        if (call := calls.get(language)) and sum(times[language]) < ROUNDS_MS_MAX:
                            times[language].append(call.cpu_ms(running[call.system], is_repeated=True))
                    except Failure as failure:
                        self.fail(calls.pop(language), WARM, failure)
                table[name] = {language: statistics.median(times[language]) for language in calls}
                self.calls += calls.values()
        return table

    def first_right(self, calls: list[Call], server: Server) -> Call | None:
        """This also warms the caches."""
        for call in calls:
            try:
                call.check(call.request.fetch(server))
            except Failure as failure:
                if call is calls[-1]:
                    self.fail(call, WARM, failure)
            else:
                return call
        return None

    def start_ms(self, scratch: Path) -> dict[str, float]:
        """The CPU time that each system needs to start and become idle, beyond that of an empty store."""
        def cpu_ms(system: System, directory: Path) -> float:
            with system(directory) as server:
                server.wait_until_idle(QUIET_SECONDS)
                return server.cpu() * 1000

        found = {}
        for name, (system, directory) in self.stores.items():
            # The first start creates the store.
            cpu_ms(system, scratch / name)
            full, empty = zip(*((cpu_ms(system, directory), cpu_ms(system, scratch / name)) for _ in range(self.rounds)), strict=True)
            found[name] = max(0.0, statistics.median(full) - statistics.median(empty))
        return found

    def after_restart(self, names: list[str], start_ms: Mapping[str, float]) -> Table:
        """Each query is the first of a new process. The page cache stays warm."""
        table: Table = {name: {} for name in names}
        for call in self.calls:
            system, directory = self.stores[call.system]
            with system(directory) as server:
                server.wait_until_idle(QUIET_SECONDS)
                try:
                    table[call.name][call.language] = start_ms[call.system] + call.cpu_ms(server, is_repeated=False)
                except Failure as failure:
                    self.fail(call, RESTARTED, failure)
        return table
