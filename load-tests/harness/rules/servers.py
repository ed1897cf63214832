"""Runs Sextant and Prometheus side by side, with the same samples and the same rule file."""
import contextlib
import functools
import json
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from harness import launch, programs, remote_write
from harness.rules.workload import CLUSTER, Series

SAMPLES_PER_REQUEST = 50_000


class Server(NamedTuple):
    name: str
    pid: int
    url: str

    def get(self, path: str, **parameters: str) -> Any:
        with urllib.request.urlopen(f'{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}', timeout=120) as response:
            return json.load(response)['data']

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self.get('rules')['groups'] for rule in group['rules']]

    def upload_rules(self, spec: dict[str, Any]) -> None:
        """Sends a PrometheusRule, as a cluster agent does."""
        name = {'api_version': 'monitoring.coreos.com/v1', 'kind': 'PrometheusRule', 'namespace': 'monitoring', 'name': 'all', 'uid': 'all'}
        version = {'id': name, 'action': 'listed', 'resource_version': '1', 'time': time.time_ns(), 'object': json.dumps({'metadata': name, 'spec': spec})}
        body = json.dumps({'cluster': CLUSTER, 'versions': [version]}).encode()
        urllib.request.urlopen(urllib.request.Request(f'{self.url}/api/v1/kubernetes/upload', body, {'Content-Type': 'application/json'}), timeout=120).close()

    def counter(self, name: str) -> float:
        with urllib.request.urlopen(f'{self.url}/metrics', timeout=120) as response:
            lines = response.read().decode().splitlines()
        return sum(float(line.rpartition(' ')[2]) for line in lines if line.startswith((f'{name} ', f'{name}{{')))


class Pair(NamedTuple):
    sextant: Server
    prometheus: Server
    rule_file: Path
    as_object: bool

    @property
    def servers(self) -> tuple[Server, Server]:
        return self.sextant, self.prometheus

    def load_rules(self, groups: list[dict[str, Any]], interval: int) -> None:
        written, spec = self.rule_file.with_suffix('.new'), {'groups': [group | {'interval': f'{interval}s'} for group in groups]}
        written.write_text(json.dumps(spec))
        written.replace(self.rule_file)
        if self.as_object:
            self.sextant.upload_rules(spec)
        for server in self.servers:
            urllib.request.urlopen(f'{server.url}/-/reload', data=b'', timeout=120).close()

    def write(self, series: list[Series], origin: int, seconds: range) -> None:
        """Stores the samples at these seconds after the Unix time `origin`."""
        @functools.cache
        def samples(line: tuple[float, float]) -> bytes:
            return remote_write.samples((origin + second, Series({}, *line).at(second)) for second in seconds)

        count = max(1, SAMPLES_PER_REQUEST // max(len(seconds), 10))
        for start in range(0, len(series), count):
            remote_write.send((server.url for server in self.servers), ((one.labels, samples(one[1:])) for one in series[start:start + count]))


@contextlib.contextmanager
def start(binary: Path, directory: Path, as_object: bool = False) -> Iterator[Pair]:
    """Both start without rules."""
    ours, theirs = launch.free_addresses(2)
    rule_file, config = directory / 'live-rules.yml', directory / 'prometheus.yml'
    rule_file.write_text('groups: []')
    config.write_text(json.dumps({'rule_files': [str(rule_file)]}))
    source = '--ruler.builtin-rules=off' if as_object else f'--ruler.rule-files={rule_file}'
    listeners = [f'--{name}.listen=off' for name in ('otlp.http', 'otlp.grpc', 'grpc', 'postgres')]
    with (programs.running(binary.absolute(), f'--data-dir={directory}/sextant', f'--http.listen={ours}', *listeners, '--http.admin-api',
                           '--agent.host-metrics=false', '--log.level=warn', source) as sextant,
          programs.running('prometheus', f'--config.file={config}', f'--storage.tsdb.path={directory}/prometheus', f'--web.listen-address={theirs}',
                           '--web.enable-remote-write-receiver', '--web.enable-lifecycle', '--log.level=error') as prometheus):
        launch.wait_until_ready(sextant, f'http://{ours}')
        launch.wait_until_ready(prometheus, f'http://{theirs}/-')
        yield Pair(Server('sextant', sextant.pid, f'http://{ours}'), Server('prometheus', prometheus.pid, f'http://{theirs}'), rule_file, as_object)
