"""Starts the agent and its peers, and measures them through /proc."""
import contextlib
import ctypes
import json
import os
import shutil
import socket
import subprocess
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import launch

PATIENCE_SECONDS = 300


def report(**figures: object) -> None:
    print(json.dumps({key: round(value, 2) if isinstance(value, float) else value for key, value in figures.items()}), flush=True)


def cpu_seconds(pid: int) -> float:
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def peak_mib(pid: int) -> float:
    return int(Path(f'/proc/{pid}/status').read_text().partition('VmHWM:')[2].split()[0]) / 1024


def anonymous_mib(pid: int) -> float:
    return int(Path(f'/proc/{pid}/status').read_text().partition('RssAnon:')[2].split()[0]) / 1024


def query(url: str, expression: str, api: str = '/api/v1') -> int:
    """The value of an instant query, or 0 if it is empty."""
    with urllib.request.urlopen(f'{url}{api}/query?{urllib.parse.urlencode({"query": expression})}', timeout=120) as response:
        return sum(int(float(series['value'][1])) for series in json.load(response)['data']['result'])


def stored_pods(url: str, cluster: str) -> int:
    sql = f"select count(distinct uid) as n from resources where cluster = '{cluster}' and kind = 'Pod' and namespace = 'default'"
    with urllib.request.urlopen(f'{url}/api/v1/sql?{urllib.parse.urlencode({"q": sql})}', timeout=120) as response:
        return int(json.load(response)[0]['n'])


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(('127.0.0.1', port)) == 0


def wait_for(what: str, expected: int, count: Callable[[], int]) -> None:
    """Exits unless the count reaches exactly `expected`, since the cost of incomplete work means nothing."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (found := count()) < expected and time.monotonic() < deadline:
        time.sleep(2)
    if found != expected:
        raise SystemExit(f'{what}: expected {expected}, found {found}')


@contextlib.contextmanager
def running(*command: object) -> Iterator[subprocess.Popen[bytes]]:
    env = {name: value for name, value in os.environ.items() if not name.startswith('SEXTANT_')}
    with subprocess.Popen([str(word) for word in command], env=env, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def agent(binary: Path, directory: Path, url: str, *flags: str) -> Iterator[int]:
    [address] = launch.free_addresses(1)
    with running(binary.absolute(), f'--agent.url={url}', f'--data-dir={directory}/agent', f'--http.listen={address}', '--log.level=warn', *flags) as process:
        launch.wait_until_ready(process, f'http://{address}')
        yield process.pid


@contextlib.contextmanager
def vmagent(directory: Path, url: str, config: Path) -> Iterator[int]:
    with running('vmagent', f'-promscrape.config={config}', f'-remoteWrite.url={url}/api/v1/write', '-remoteWrite.forcePromProto',
                 '-remoteWrite.label=cluster=vmagent', f'-remoteWrite.tmpDataPath={directory}/vmagent', '-httpListenAddr=127.0.0.1:0',
                 '-loggerLevel=ERROR') as process:
        yield process.pid


@contextlib.contextmanager
def minio(directory: Path, user: str, secret: str) -> Iterator[str]:
    if not shutil.which('minio'):
        raise SystemExit('minio is not on the PATH')
    [address] = launch.free_addresses(1)
    with running('env', f'MINIO_ROOT_USER={user}', f'MINIO_ROOT_PASSWORD={secret}', 'MINIO_BROWSER=off', 'MINIO_UPDATE=off', 'MINIO_CALLHOME_ENABLE=off',
                 'minio', 'server', directory / 'data', '--quiet', '--certs-dir', directory / 'certs', '--address', address) as process:
        launch.wait_until_ready(process, f'http://{address}/minio/health')
        yield f'http://{address}'


@contextlib.contextmanager
def node_exporter() -> Iterator[str]:
    [address] = launch.free_addresses(1)
    with running('prometheus-node-exporter', f'--web.listen-address={address}', '--no-collector.systemd', '--no-collector.textfile', '--log.level=error'):
        yield address


@contextlib.contextmanager
def rsyslog(directory: Path, pods: Path) -> Iterator[tuple[int, Callable[[], int]]]:
    """Forwards the lines over TCP. Yields the process id and the count of lines that have arrived."""
    lines = 0

    def count(connection: socket.socket) -> None:
        nonlocal lines
        while data := connection.recv(1 << 20):
            lines += data.count(b'\n')

    def accept(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=count, args=[listener.accept()[0]], daemon=True).start()

    with socket.create_server(('127.0.0.1', 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        (work := directory / 'rsyslog').mkdir()
        (config := directory / 'rsyslog.conf').write_text(f'''
            global(workDirectory="{work}")
            module(load="imfile")
            ruleset(name="pods") {{ action(type="omfwd" protocol="tcp" target="127.0.0.1" port="{listener.getsockname()[1]}") }}
            input(type="imfile" file="{pods}/*/*/*.log" tag="pod" addMetadata="on" ruleset="pods")
            action(type="omfile" file="{work}/own.log")
        ''')
        with running('rsyslogd', '-n', '-f', config, '-i', work / 'pid') as process:
            yield process.pid, lambda: lines
