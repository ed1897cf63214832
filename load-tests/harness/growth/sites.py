"""Fills installations, and serves their blocks from MinIO.

Blocks are written and merged in a directory, which is cheaper and can be kept. Queries read a copy, as after a restore.
"""
import argparse
import collections
import contextlib
import hashlib
import json
import shutil
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from harness import launch, programs
from harness.compare import cold, ingestion, report, runner, servers
from harness.compare.servers import Server
from harness.growth.cluster import HOUR, Writes
from harness.growth.rows import ROUTES, Write
from harness.traces.queries import fetch

USER, SECRET = 'benchmark', 'not-a-secret'
# Sextant adds samples and lines of its own, which have no container.
COUNTED = {'metrics': "samples WHERE container = 'app'", 'logs': "logs WHERE container = 'app'", 'traces': 'spans', 'resources': 'resources',
           'events': 'events', 'profiles': '(SELECT DISTINCT profile_id FROM profiles) AS ids'}
FLUSHES_PER_MERGE = 24
QUIET_SECONDS = 0.4
# After a restore, the ruler reads the state only in its second round.
RESTORE_SECONDS = 4
# A compactor's window closes this long after its end.
SETTLE_SECONDS = HOUR // 2


class Reads(NamedTuple):
    requests: int
    size: int

    def since(self, before: 'Reads') -> 'Reads':
        return Reads(self.requests - before.requests, self.size - before.size)


def reads(server: Server) -> Reads:
    """What a process has read from the store since its start. A peer has no store."""
    if server.is_victoria:
        return Reads(0, 0)
    with urllib.request.urlopen(f'{server.read_url}/metrics', timeout=120) as reply:
        values = dict(line.split() for line in reply.read().decode().splitlines() if line.startswith('sextant_object_store_'))
    gets, lists, size = (int(float(values[f'sextant_object_store_{name}_total'])) for name in ('gets', 'lists', 'read_bytes'))
    return Reads(gets + lists, size)


def add_servers(parser: argparse.ArgumentParser, *, has_peers: bool = True) -> None:
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('releases', type=Path, nargs='*', help='binaries to compare it with')
    for signal, route in ROUTES.items():
        if route.peer and has_peers:
            parser.add_argument(f'--victoria-{signal}', type=Path, metavar='BINARY')


def binaries(args: argparse.Namespace) -> dict[str, Path]:
    return {report.BUILD: args.build} | {str(path): path for path in args.releases}


def peers(args: argparse.Namespace) -> dict[str, Path]:
    """By signal."""
    return {signal: path for signal, route in ROUTES.items() if route.peer and (path := getattr(args, route.peer[0], None))}


def count(server: Server, signal: str) -> int:
    if not server.is_victoria:
        return ingestion.count(server, COUNTED[signal])
    if signal == 'metrics':
        # A query would hide the latest samples.
        series = fetch(f'{server.read_url}/api/v1/export', **{'match[]': '{container="app"}'})
        return sum(len(json.loads(one)['values']) for one in series.splitlines())
    # VictoriaTraces also keeps its index as rows, and by default hides the last 30 seconds.
    selected = 'span_id:*' if signal == 'traces' else '*'
    return int(json.loads(fetch(f'{server.read_url}/select/logsql/query', query=f'{selected} | stats count() n', disable_latency_offset='true'))['n'])


def check_count(server: Server, signal: str, sent: int) -> None:
    if (stored := count(server, signal)) != sent:
        raise SystemExit(f'{signal}: {sent} rows were sent, but {"the peer" if server.is_victoria else "Sextant"} has {stored}')


def send(server: Server, write: Write) -> int:
    route = ROUTES[write.signal]
    runner.send(server, runner.Work([], route.headers, {}, route.peer), [(route.path + write.query_string, write.body)])
    return write.rows


class Site(NamedTuple):
    """One program's data of one size."""
    binary: Path
    directory: Path
    # A peer has only this one.
    signal: str | None = None

    @property
    def costs(self) -> Path:
        """It is written last, so it marks complete data."""
        return self.directory / 'costs.json'


class Workshop:
    """Owns the directories and the MinIO of a run."""

    def __init__(self, args: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.args = args
        self.scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='sextant-growth-')))
        self.data: Path = (args.data or self.scratch / 'data').absolute()
        self.data.mkdir(parents=True, exist_ok=True)
        if not (end := self.data / 'end').exists():
            end.write_text(str(int(time.time() - SETTLE_SECONDS) // (2 * HOUR) * 2 * HOUR))
        self.end = int(end.read_text())
        # Derived series would have the time of the run.
        (limits := self.scratch / 'limits.yaml').write_text('defaults: {span_metrics: false}')
        self.flags = f'--limits-file={limits}', '--ingester.usage-interval=0s'
        self.endpoint = stack.enter_context(programs.minio(self.scratch / 'minio', USER, SECRET)) if args.store == 'minio' else None

    def sites(self, title: str, shape: object, writes: Writes) -> dict[str, Site]:
        """Fills those that `--data` lacks. `shape` has everything that the writes depend on."""
        def site(binary: Path, signal: str | None = None) -> Site:
            writer = binary if signal else self.args.writer or binary
            key = hashlib.sha256(repr((shape, binary.resolve(), writer.resolve())).encode()).hexdigest()[:10]
            return Site(binary, self.data / f'{title.replace(" ", "-")}-{key}', signal)

        found = {name: site(binary) for name, binary in binaries(self.args).items()}
        found |= {f'victoria-{signal}': site(binary, signal) for signal, binary in peers(self.args).items() if signal in self.args.only}
        if len({one.directory for one in found.values()}) < len(found):
            raise SystemExit('a binary is named twice')
        if missing := [one for one in found.values() if not self.is_filled(one)]:
            print(time.strftime('%T'), f'writing {title}', file=sys.stderr)
            self.fill(missing, writes)
        for name, one in found.items():
            print(time.strftime('%T'), f'{name} has its data in {one.directory}', file=sys.stderr)
            if not one.signal:
                self.publish(one)
                with self.reader(one) as server:
                    time.sleep(RESTORE_SECONDS)
                    wait_for_reads(server)
        return found

    def is_filled(self, site: Site) -> bool:
        return site.costs.exists() and (self.args.reuse or site.costs.stat().st_mtime > site.binary.stat().st_ctime)

    def writer(self, site: Site) -> servers.Start:
        shutil.rmtree(site.directory, ignore_errors=True)
        if site.signal:
            return servers.victoria(site.binary, site.directory / 'state')
        return servers.sextant(self.args.writer or site.binary, *self.flags, *cold.QUIET, f'--object-store=file://{site.directory}/objects',
                               '--ingester.wal-sync=relaxed')

    def fill(self, sites: list[Site], writes: Writes) -> None:
        """The servers get each request in turn, so it is generated once and the machine's speed affects all alike."""
        sent: collections.Counter[str] = collections.Counter()
        with contextlib.ExitStack() as stack:
            running, flushes = {site: stack.enter_context(self.writer(site)) for site in sites}, 0
            for write in writes:
                if write is None:
                    flushes += 1
                    for server in running.values():
                        if not server.is_victoria:
                            servers.post(server.write_url + ('/api/v1/admin/flush' if flushes % FLUSHES_PER_MERGE else servers.FLUSH))
                elif write.rows:
                    sent[write.signal] += write.rows
                    for site, server in running.items():
                        if site.signal in (None, write.signal):
                            send(server, write)
            for server in running.values():
                server.settle()
            costs = {site: {report.CPU: server.cpu(), report.STORED: server.stored_bytes() / 1e6} for site, server in running.items()}
            for site, server in running.items():
                if site.signal:
                    check_count(server, site.signal, sent[site.signal])
        for site, figures in costs.items():
            if not site.signal:
                self.finish(site, sent, figures)
            site.costs.write_text(json.dumps(figures))

    def finish(self, site: Site, sent: Mapping[str, int], figures: dict[str, float]) -> None:
        """Lets the measured binary's compactor do its periodic work, and delete the replaced blocks."""
        with servers.sextant(site.binary, *self.flags, '--ruler.builtin-rules=off', '--compactor.interval=1s',
                             f'--object-store=file://{site.directory}/objects') as server:
            server.settle()
            figures[report.CPU] += server.cpu()
            by_signal = server.block_bytes()
            figures[report.STORED] = sum(by_signal.values()) / 1e6
            figures |= {f'{report.STORED}, {signal}': size / 1e6 for signal, size in by_signal.items() if size}
            for signal, rows in sent.items():
                check_count(server, signal, rows)

    def publish(self, site: Site) -> None:
        objects, bucket = site.directory / 'objects', site.directory.name
        if not self.endpoint:
            shutil.copytree(objects, self.scratch / bucket / 'objects')
            return
        import boto3  # A run on a directory does without it.

        client = boto3.client('s3', endpoint_url=self.endpoint, region_name='us-east-1', aws_access_key_id=USER, aws_secret_access_key=SECRET)
        client.create_bucket(Bucket=bucket)
        for file in filter(Path.is_file, objects.rglob('*')):
            client.put_object(Bucket=bucket, Key=str(file.relative_to(objects)), Body=file.read_bytes())

    def reader(self, site: Site) -> servers.Start:
        if site.signal:
            return servers.victoria(site.binary, site.directory / 'state')
        return self.process(site)

    @contextlib.contextmanager
    def querier(self, site: Site) -> Iterator[Server]:
        """Its cluster has only an empty ingester. It may warn once while that one starts."""
        ingester, querier = launch.free_addresses(2)
        cluster = f'--cluster.peers={ingester}', '--cluster.replication=1'
        with (self.process(site, *cluster, f'--cluster.listen={ingester}', role='ingester'),
              self.process(site, *cluster, f'--cluster.listen={querier}', role='querier') as server):
            yield server

    @contextlib.contextmanager
    def process(self, site: Site, *flags: str, role: str = '') -> Iterator[Server]:
        """A new one with empty caches, whose reads in the background have ended."""
        bucket = site.directory.name
        store = [f'--object-store=file://{self.scratch}/{bucket}/objects']
        if self.endpoint:
            store = [f'--object-store=s3://{bucket}', f'--s3.endpoint={self.endpoint}', '--s3.region=us-east-1', '--s3.allow-http=true',
                     f'--s3.access-key-id={USER}', f'--s3.secret-access-key={SECRET}']
        with (tempfile.TemporaryDirectory(dir=self.scratch) as cache,
              launch.start(site.binary, *store, *self.flags, *cold.QUIET, *flags, f'--querier.cache-dir={cache}',
                           data=self.scratch / bucket / (role or 'state'), role=role) as one):
            server = Server([one.pid], one.url, one.url, None, [])
            wait_for_reads(server)
            yield server


def wait_for_reads(server: Server) -> None:
    deadline, before = time.monotonic() + programs.PATIENCE_SECONDS, None
    while (now := reads(server)) != before:
        if time.monotonic() > deadline:
            raise SystemExit(f'an idle process still reads from the store after {programs.PATIENCE_SECONDS} s')
        before = now
        time.sleep(QUIET_SECONDS)
