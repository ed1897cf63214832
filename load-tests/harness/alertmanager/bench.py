"""The Alertmanager benchmark; see load-tests/README.md. Needs Linux and `prometheus-alertmanager`.

Prints JSON lines, and exits with 1 if the two programs muted or notified differently.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import json
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from harness import launch
from harness.alertmanager import load
from harness.programs import cpu_seconds, peak_mib, report, running

# Prometheus' default.
BATCH = 256
ROUNDS = 6
RESOLVE_ROUND = 3
SETTLE_SECONDS = 5


class Server(NamedTuple):
    pid: int
    url: str
    notifications: collections.Counter[load.Notification]

    def call(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f'{self.url}/api/v2{path}', data, {'Content-Type': 'application/json'})
        with urllib.request.urlopen(request, timeout=120) as response:
            return json.loads(response.read() or 'null')

    def resident_mib(self) -> float:
        return int(Path(f'/proc/{self.pid}/status').read_text().partition('VmRSS:')[2].split()[0]) / 1024


@contextlib.contextmanager
def start(sextant: Path | None, interval: int) -> Iterator[Server]:
    """Starts Sextant, or else Prometheus' Alertmanager, with a webhook of its own."""
    with tempfile.TemporaryDirectory(prefix='sextant-alertmanager-') as directory, load.webhook() as (webhook, notifications):
        (config := Path(directory, 'alertmanager.yml')).write_text(json.dumps(load.config(webhook, interval)))
        [address] = launch.free_addresses(1)
        if sextant:
            ready, prefix = '', '/alertmanager'
            command = [str(sextant.absolute()), f'--alertmanager.config-file={config}', f'--data-dir={directory}/data', f'--http.listen={address}',
                       '--agent.host-metrics=false', *(f'--{name}.listen=off' for name in ('grpc', 'otlp.grpc', 'otlp.http', 'postgres'))]
        else:
            ready, prefix = '/-', ''
            command = ['prometheus-alertmanager', f'--config.file={config}', f'--storage.path={directory}/data', f'--web.listen-address={address}',
                       '--cluster.listen-address=']
        with running(*command, '--log.level=warn') as process:
            launch.wait_until_ready(process, f'http://{address}{ready}')
            yield Server(process.pid, f'http://{address}{prefix}', notifications)


def measure(server: Server, args: argparse.Namespace) -> tuple[dict[str, float], dict[str, tuple[int, int]]]:
    """Returns the figures, and the numbers of silences and inhibitions of each alert in the last round."""
    time.sleep(SETTLE_SECONDS)
    empty, cpu_before = server.resident_mib(), cpu_seconds(server.pid)
    for silence in load.silences(args.silences, args.alerts, time.time()):
        server.call('/silences', silence)
    began = time.time()
    alerts = load.alerts(args.alerts, began)
    for number in range(ROUNDS):
        for index, alert in enumerate(alerts):
            # One alert in every fifth group resolves, so the notifications do not depend on when a batch arrives.
            is_resolved = number >= RESOLVE_ROUND and index % (5 * load.GROUP_SIZE) == load.GROUP_SIZE
            alert['endsAt'] = load.timestamp(began + args.interval * (RESOLVE_ROUND if is_resolved else number + 4))
        for first in range(0, len(alerts), BATCH):
            server.call('/alerts', alerts[first:first + BATCH])
        if number == 0 and time.time() > began + args.interval / 2:
            raise SystemExit('the first round took longer than group_wait; raise --interval')
        for path in '/silences', '/alerts/groups?silenced=false&inhibited=false', f'/alerts?filter=namespace%3Dteam-{number}':
            server.call(path)
        time.sleep(max(0, began + (number + 1) * args.interval - time.time()))
    states = {alert['fingerprint']: (len(alert['status']['silencedBy']), len(alert['status']['inhibitedBy'])) for alert in server.call('/alerts')}
    time.sleep(SETTLE_SECONDS)
    figures = {'cpu_s': cpu_seconds(server.pid) - cpu_before, 'peak_rss_mib': peak_mib(server.pid), 'idle_rss_mib': server.resident_mib(), 'empty_rss_mib': empty}
    return figures, states


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--sextant', type=Path, required=True, metavar='BINARY')
    parser.add_argument('--alerts', type=int, default=10000)
    parser.add_argument('--silences', type=int, default=1000)
    parser.add_argument('--interval', type=int, default=20, help=f'seconds between the {ROUNDS} rounds, and group_interval')
    args = parser.parse_args()
    with concurrent.futures.ThreadPoolExecutor() as pool, start(args.sextant, args.interval) as ours, start(None, args.interval) as peer:
        (our_figures, our_states), (peer_figures, peer_states) = pool.map(measure, (ours, peer), (args, args))
    for name, server, figures, states in ('sextant', ours, our_figures, our_states), ('alertmanager', peer, peer_figures, peer_states):
        silenced, inhibited = (sum(state[kind] > 0 for state in states.values()) for kind in (0, 1))
        report(program=name, **figures, alerts=len(states), silenced=silenced, inhibited=inhibited, notifications=server.notifications.total())
    same = {'same_states': our_states == peer_states, 'same_notifications': ours.notifications == peer.notifications and ours.notifications.total() > 0}
    report(**{f'{name.rpartition("_")[0]}_ratio': value / max(peer_figures[name], 0.01) for name, value in our_figures.items()}, **same)
    if not all(same.values()):
        extra, missing = ours.notifications - peer.notifications, peer.notifications - ours.notifications
        raise SystemExit(f'{extra.total()} extra notifications, such as {list(extra)[:1]}; {missing.total()} missing, such as {list(missing)[:1]}')


if __name__ == '__main__':
    main()
