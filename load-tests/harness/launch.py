"""Runs Sextant in a temporary directory on free loopback ports."""
import contextlib
import os
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

START_SECONDS = 60


class Sextant(NamedTuple):
    pid: int
    url: str
    otlp_url: str
    objects: Path

    def flush(self) -> None:
        urllib.request.urlopen(f'{self.url}/api/v1/admin/flush', data=b'', timeout=600).close()


def free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(('127.0.0.1', 0))) for _ in range(count)]
        return [f'127.0.0.1:{listener.getsockname()[1]}' for listener in listeners]


def wait_until_ready(process: subprocess.Popen[bytes], url: str) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        if process.poll() is not None:
            raise SystemExit(f'sextant exited with status {process.returncode}')
        try:
            urllib.request.urlopen(f'{url}/ready', timeout=5).close()
            return
        except OSError:
            time.sleep(0.1)
    raise SystemExit(f'sextant was not ready after {START_SECONDS} s')


@contextlib.contextmanager
def start(binary: Path, *more_flags: str, data: Path | None = None, listen: str = '', role: str = '') -> Iterator[Sextant]:
    """Yields a ready server, then kills it and deletes its data, unless that is in `data`. Its warnings go to standard error."""
    http, otlp = free_addresses(2)
    http = listen or http
    # Inherited settings could change the figures or name a real object store.
    env = {name: value for name, value in os.environ.items() if not name.startswith('SEXTANT_')}
    with tempfile.TemporaryDirectory(prefix='sextant-traces-') as temporary:
        directory = data or temporary
        flags = [f'--data-dir={directory}', f'--http.listen={http}', f'--otlp.http.listen={otlp}', '--otlp.grpc.listen=off',
                 '--grpc.listen=off', '--postgres.listen=off', '--agent.host-metrics=false', '--log.level=warn']
        with subprocess.Popen([str(binary.absolute()), *role.split(), *flags, *more_flags], env=env, stdout=subprocess.DEVNULL) as process:
            try:
                wait_until_ready(process, f'http://{http}')
                yield Sextant(process.pid, f'http://{http}', f'http://{otlp}/v1/traces', Path(directory, 'objects'))
            finally:
                process.kill()
