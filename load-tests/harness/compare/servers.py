"""Starts the compared servers, and reads what their processes have used."""
import contextlib
import dataclasses
import json
import math
import os
import re
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness import launch, programs

FLAGS = ['--compactor.delete-delay=1s']
FLUSH = '/api/v1/admin/flush?compact=true'
IDLE_CORES_PER_PROCESS = 0.03
IDLE_PATIENCE_SECONDS = 120


@dataclasses.dataclass
class Server:
    pids: list[int]
    write_url: str
    read_url: str
    stored: Path | None
    flush_urls: list[str]
    # Whether it has the routes and query languages of VictoriaMetrics, VictoriaLogs or VictoriaTraces.
    is_victoria: bool = False
    by_role: dict[str, list[int]] = dataclasses.field(default_factory=dict)
    # Replaces the path of each write.
    write_path: str = ''
    tempo_prefix: str = '/tempo'
    has_namespaces: bool = False
    # We did not start it, so it may lack a query or have other rules.
    is_foreign: bool = False

    def cpu(self) -> float:
        return sum(map(programs.cpu_seconds, self.pids)) if self.pids else math.nan

    def peak_mib(self) -> float:
        return sum(map(programs.peak_mib, self.pids)) if self.pids else math.nan

    def written(self) -> float:
        if self.is_foreign:
            # Another user's counters are not readable.
            return math.nan
        return sum(int(Path(f'/proc/{pid}/io').read_text().partition('\nwrite_bytes:')[2].split()[0]) for pid in self.pids)

    def received_by_ingesters(self) -> int:
        ingesters = self.by_role['ingester']
        if self.has_namespaces:
            return sum(int(Path(f'/proc/{pid}/net/dev').read_text().partition('eth0:')[2].split()[0]) for pid in ingesters)
        sockets = subprocess.run(['ss', '-HOtinp'], capture_output=True, text=True, check=True).stdout
        return sum(int(size) for pid, size in re.findall(r'pid=(\d+),.*bytes_received:(\d+)', sockets) if int(pid) in ingesters)

    def stored_bytes(self) -> float:
        """Call it after `settle`. Sextant's bucket keeps the inputs of a merge until the compactor's next pass, so its live blocks are counted."""
        if self.is_victoria or not self.flush_urls:
            return size_of(self.stored) if self.stored else math.nan
        return float(sum(self.block_bytes().values()))

    def block_bytes(self) -> dict[str, int]:
        """By signal or table."""
        with urllib.request.urlopen(f'{self.read_url}/api/v1/overview', timeout=600) as reply:
            tenants = json.load(reply)['tenants']
        found: dict[str, int] = {}
        for tenant in tenants:
            for name, signal in {'metrics': tenant, 'logs': tenant['logs'], **tenant['tables']}.items():
                found[name] = found.get(name, 0) + signal['block_bytes']
        return found

    def rest(self) -> None:
        """Makes the writes visible to queries, without a merge."""
        if self.is_victoria and self.flush_urls:
            post(self.flush_urls[0])
        self.wait_until_idle()

    def flush(self) -> None:
        for url in self.flush_urls:
            try:
                post(url)
            except OSError:
                # A new cluster still moves its leaders, which fails a flush.
                time.sleep(2)
                post(url)

    def reopen(self) -> None:
        """Makes queries read what `settle` has stored."""

    def settle(self) -> None:
        """Flushes, merges and waits until the server is idle. A second pass merges what the first one was still flushing."""
        for _ in range(2):
            self.flush()
            self.wait_until_idle()

    def wait_until_idle(self, quiet_seconds: float = 2) -> None:
        for _ in range(round(IDLE_PATIENCE_SECONDS / quiet_seconds) if self.pids else 0):
            before = self.cpu()
            time.sleep(quiet_seconds)
            if self.cpu() - before < quiet_seconds * IDLE_CORES_PER_PROCESS * len(self.pids):
                break


class Prometheus(Server):
    """Its head holds more than the data spans, so a snapshot stands for the flush, and it restarts on that."""

    def __init__(self, binary: Path, directory: Path, stack: contextlib.ExitStack) -> None:
        super().__init__([], '', '', directory / 'data', [], write_path='/api/v1/write')
        self.binary, self.directory, self.stack = binary, directory, stack
        self.reopen()

    def settle(self) -> None:
        name = json.loads(post(f'{self.read_url}/api/v1/admin/tsdb/snapshot'))['data']['name']
        self.stored = self.directory / 'data/snapshots' / name

    def reopen(self) -> None:
        self.stack.close()
        server = self.stack.enter_context(prometheus_at(self.binary, (), self.stored or self.directory))
        self.pids, self.read_url, self.write_url = server.pids, server.read_url, server.write_url


Start = contextlib.AbstractContextManager[Server]


def post(url: str) -> bytes:
    with urllib.request.urlopen(url, b'', timeout=600) as reply:
        return bytes(reply.read())


def size_of(directory: Path) -> int:
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += Path(parent, name).stat().st_size
    return total


@contextlib.contextmanager
def sextant(binary: Path, *flags: str, data: Path | None = None) -> Iterator[Server]:
    with launch.start(binary, *FLAGS, *flags, data=data) as one:
        yield Server([one.pid], one.url, one.url, one.objects, [one.url + FLUSH])


def is_ready(supervisor: subprocess.Popen[bytes], file: Path) -> int:
    if supervisor.poll() is not None:
        raise SystemExit(f'the cluster exited with status {supervisor.returncode}')
    return int(file.exists() and json.loads(file.read_text())['ready'])


@contextlib.contextmanager
def replicated(xtask: Path, binary: Path, *options: str) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory:
        file = Path(directory, 'cluster.json')
        with programs.running(xtask, 'cluster', '--store=file', '--dir', directory, '--binary', binary, *options, '--', *FLAGS) as supervisor:
            try:
                programs.wait_for('the cluster', 1, lambda: is_ready(supervisor, file))
                processes = json.loads(file.read_text())['processes']
                url = {one['role']: f'http://{one["listeners"]["http"]}' for one in processes}
                yield Server([one['pid'] for one in processes], url['distributor'], url['querier'], Path(directory, 'objects'),
                             [url['compactor'] + FLUSH], by_role={role: [one['pid'] for one in processes if one['role'] == role] for role in url},
                             has_namespaces='--netns' in options)
            finally:
                supervisor.terminate()
                supervisor.wait()


@contextlib.contextmanager
def victoria(binary: Path, data: Path | None = None, *flags: str) -> Iterator[Server]:
    """VictoriaMetrics, VictoriaLogs and VictoriaTraces have these flags and routes in common."""
    [address] = launch.free_addresses(1)
    url = f'http://{address}'
    with (tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory,
          programs.running(binary, f'-storageDataPath={data or directory}', f'-httpListenAddr={address}', '-retentionPeriod=10y',
                           '-loggerLevel=ERROR', *flags) as process):
        launch.wait_until_ready(process, f'{url}/-')
        yield Server([process.pid], url, url, Path(data or directory), [f'{url}/internal/force_flush', f'{url}/internal/force_merge'], is_victoria=True)
        if data:
            # It has no WAL, so a kill could lose rows.
            process.terminate()
            process.wait()


@contextlib.contextmanager
def prometheus_at(binary: Path, flags: Iterable[str], data: Path) -> Iterator[Server]:
    [address] = launch.free_addresses(1)
    url = f'http://{address}'
    with tempfile.NamedTemporaryFile('w', buffering=1) as config:
        # One connection can be ahead of another.
        print('storage: {tsdb: {out_of_order_time_window: 30m}}', file=config)
        with programs.running(binary, f'--config.file={config.name}', f'--storage.tsdb.path={data}', f'--web.listen-address={address}',
                              '--web.enable-remote-write-receiver', '--web.enable-admin-api', '--enable-feature=native-histograms',
                              '--storage.tsdb.retention.time=10y', '--log.level=error', *flags) as process:
            launch.wait_until_ready(process, f'{url}/-')
            yield Server([process.pid], url, url, data, [])


@contextlib.contextmanager
def prometheus(binary: Path) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory, contextlib.ExitStack() as stack:
        yield Prometheus(binary, Path(directory), stack)
