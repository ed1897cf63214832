"""Starts the compared servers, and reads what their processes have used."""
import contextlib
import dataclasses
import json
import re
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import launch
import programs

# Blocks that a merge replaced count as stored until the compactor's next pass.
FLAGS = ['--compactor.delete-delay=1s']
FLUSH = '/api/v1/admin/flush?compact=true'
IDLE_CORES_PER_PROCESS = 0.03


@dataclasses.dataclass
class Server:
    pids: list[int]
    write_url: str
    read_url: str
    stored: Path
    flush_urls: list[str]
    is_peer: bool = False
    by_role: dict[str, list[int]] = dataclasses.field(default_factory=dict)

    def cpu(self) -> float:
        """Seconds, from the processes' CPU clocks, since /proc counts in ticks of 10 ms."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def written(self) -> int:
        return sum(int(Path(f'/proc/{pid}/io').read_text().partition('\nwrite_bytes:')[2].split()[0]) for pid in self.pids)

    def received_by_ingesters(self) -> int:
        sockets = subprocess.run(['ss', '-HOtinp'], capture_output=True, text=True, check=True).stdout
        return sum(int(size) for pid, size in re.findall(r'pid=(\d+),.*bytes_received:(\d+)', sockets) if int(pid) in self.by_role['ingester'])

    def stored_bytes(self) -> int:
        return int(subprocess.run(['du', '-sb', self.stored], capture_output=True, check=False).stdout.split()[0])

    def settle(self) -> None:
        """Flushes, merges and waits until the server is idle. A second pass merges what the first one was still flushing."""
        for _ in range(2):
            for url in self.flush_urls:
                try:
                    urllib.request.urlopen(url, b'', timeout=600).close()
                except OSError:
                    # A new cluster still moves its leaders, which fails a flush.
                    time.sleep(2)
                    urllib.request.urlopen(url, b'', timeout=600).close()
            self.wait_until_idle()

    def wait_until_idle(self) -> None:
        for _ in range(60):
            before = self.cpu()
            time.sleep(2)
            if self.cpu() - before < 2 * IDLE_CORES_PER_PROCESS * len(self.pids):
                break


@contextlib.contextmanager
def sextant(binary: Path, *flags: str, data: Path | None = None) -> Iterator[Server]:
    with launch.start(binary, *FLAGS, *flags, data=data) as one:
        yield Server([one.pid], one.url, one.url, one.objects, [one.url + FLUSH])


@contextlib.contextmanager
def replicated(xtask: Path, binary: Path, *options: str) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory:
        file = Path(directory, 'cluster.json')
        with programs.running(xtask, 'cluster', '--store=file', '--dir', directory, '--binary', binary, *options, '--', *FLAGS) as supervisor:
            try:
                programs.wait_for('the cluster', 1, lambda: int(file.exists() and json.loads(file.read_text())['ready']))
                processes = json.loads(file.read_text())['processes']
                url = {one['role']: f'http://{one["listeners"]["http"]}' for one in processes}
                yield Server([one['pid'] for one in processes], url['distributor'], url['querier'], Path(directory, 'objects'),
                             [url['compactor'] + FLUSH], by_role={role: [one['pid'] for one in processes if one['role'] == role] for role in url})
            finally:
                supervisor.terminate()
                supervisor.wait()


@contextlib.contextmanager
def victoria(binary: Path) -> Iterator[Server]:
    """VictoriaMetrics, VictoriaLogs and VictoriaTraces have these flags and routes in common."""
    [address] = launch.free_addresses(1)
    url = f'http://{address}'
    with (tempfile.TemporaryDirectory(prefix='sextant-compare-') as directory,
          programs.running(binary, f'-storageDataPath={directory}', f'-httpListenAddr={address}', '-loggerLevel=ERROR') as process):
        launch.wait_until_ready(process, f'{url}/-')
        yield Server([process.pid], url, url, Path(directory), [f'{url}/internal/force_flush', f'{url}/internal/force_merge'], is_peer=True)
