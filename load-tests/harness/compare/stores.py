"""Fills a directory for each compared system, and reuses it until the program or the data changes."""
import contextlib
import dataclasses
import os
import pickle
import shutil
import signal
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from harness.compare import runner, servers
from harness.compare.report import Table
from harness.compare.runner import Request, Work
from harness.compare.servers import Server, Start

SEXTANT = 'Sextant'
# The peers evaluate no rules, and cache no results.
FLAGS = '--ruler.builtin-rules=off', '--querier.result-cache-bytes=0'

# Starts a system on a directory.
System = Callable[[Path], Start]
# For a system's name, its next requests. `None` among them stands for the flush that Sextant would do by then.
Batch = Callable[[str], Iterable[Request | None]]
# By system and row.
Costs = dict[str, dict[str, float]]


class Store(NamedTuple):
    system: System
    directory: Path


@contextlib.contextmanager
def sextant(binary: Path, flags: list[str], data: Path) -> Iterator[Server]:
    with servers.sextant(binary, *FLAGS, *flags, data=data) as server:
        yield server
        # After a kill, the next start would be a recovery.
        [pid] = server.pids
        os.kill(pid, signal.SIGTERM)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


@contextlib.contextmanager
def victoria(binary: Path, flags: list[str], data: Path) -> Iterator[Server]:
    with servers.victoria(binary, data, '-search.maxQueryDuration=10m', *flags) as server:
        # It finishes the merges that it starts itself. Forcing more would only add to its CPU time.
        yield dataclasses.replace(server, flush_urls=server.flush_urls[:1])


def ingest(work: Work, batches: Iterable[Batch], starts: Mapping[str, Start]) -> Costs:
    """The systems take turns, because the machine's speed varies."""
    with contextlib.ExitStack() as running:
        ingestions = {name: runner.Ingestion(running.enter_context(one), work) for name, one in starts.items()}
        with contextlib.ExitStack() as counted:
            for ingestion in ingestions.values():
                ingestion.server.wait_until_idle(0.2)
                counted.enter_context(ingestion.counted())
            for batch in batches:
                for name, ingestion in ingestions.items():
                    requests = list(batch(name))
                    runner.send(ingestion.server, work, [request for request in requests if request])
                    if None in requests and name == SEXTANT:
                        servers.post(f'{ingestion.server.write_url}/api/v1/admin/flush')
            for ingestion in ingestions.values():
                ingestion.server.settle()
        for ingestion in ingestions.values():
            ingestion.store()
            del ingestion.figures[runner.SENDING]
        return {name: ingestion.figures for name, ingestion in ingestions.items()}


def checksum(package: Path) -> int:
    return zlib.crc32(b''.join(path.read_bytes() for path in sorted(package.glob('*.py'))))


def load(file: Path, stamp: object) -> Any:
    """What an earlier run saved with the same stamp, or None."""
    saved_stamp, value = pickle.loads(file.read_bytes()) if file.exists() else (None, None)
    return value if saved_stamp == stamp else None


def save(file: Path, stamp: object, value: object) -> None:
    file.write_bytes(pickle.dumps((stamp, value)))


def cached(file: Path, stamp: object, make: Callable[[], object]) -> Any:
    if (value := load(file, stamp)) is None:
        file.parent.mkdir(parents=True, exist_ok=True)
        save(file, stamp, value := make())
    return value


def filled(directory: Path, stamp: object, programs: Mapping[str, tuple[Path | None, System]],
           fill: Callable[[Mapping[str, Start]], Costs]) -> tuple[dict[str, Store], Table]:
    """The stores of the systems that have a program, and the costs of filling them. `stamp` stands for the data."""
    stamps = {name: (stamp, file.resolve(), file.stat().st_mtime_ns) for name, (file, _) in programs.items() if file}
    stores = {name: Store(programs[name][1], directory / name) for name in stamps}
    if stale := {name: store for name, store in stores.items() if not load(directory / f'{name}.pickle', stamps[name])}:
        for name, store in stale.items():
            (directory / f'{name}.pickle').unlink(missing_ok=True)
            shutil.rmtree(store.directory, ignore_errors=True)
        for name, figures in fill({name: store.system(store.directory) for name, store in stale.items()}).items():
            save(directory / f'{name}.pickle', stamps[name], figures)
    costs: Table = {}
    for name in stores:
        for row, figure in load(directory / f'{name}.pickle', stamps[name]).items():
            costs.setdefault(row, {})[name] = figure
    return stores, costs
