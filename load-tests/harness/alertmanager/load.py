"""The alerts, silences and configuration of a large cluster, and a webhook that records notifications."""
import collections
import contextlib
import datetime
import http.server
import json
import threading
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]
# The group's key, and the fingerprint and status of each alert.
Notification = tuple[str, tuple[tuple[str, str], ...]]

GROUP_SIZE = 10
RULES = 20
NODES = 199
NODES_DOWN = 5


def timestamp(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat(timespec='milliseconds')


def config(webhook: str, interval: int) -> Json:
    return {
        'route': {
            'receiver': 'default', 'group_by': ['alertname', 'namespace'], 'group_wait': f'{interval * 500}ms', 'group_interval': f'{interval}s',
            'routes': [
                {'matchers': ['severity=critical'], 'receiver': 'pager'},
                *({'matchers': [f'namespace=~"team-[0-9]*{digit}"'], 'receiver': 'chat'} for digit in range(8)),
            ],
        },
        'receivers': [{'name': name, 'webhook_configs': [{'url': webhook}]} for name in ('default', 'pager', 'chat')],
        'inhibit_rules': [
            {'source_matchers': ['alertname=NodeDown'], 'target_matchers': ['severity=~"warning|info"'], 'equal': ['node']},
            {'source_matchers': ['severity=critical'], 'target_matchers': ['severity=info'], 'equal': ['namespace', 'pod']},
        ],
    }


def labels(index: int) -> dict[str, str]:
    """Consecutive alerts share a group."""
    namespace, rule = divmod(index // GROUP_SIZE, RULES)
    return {
        'alertname': f'WorkloadProblem{rule}', 'cluster': 'production', 'container': 'server', 'job': 'kube-state-metrics',
        'instance': f'10.0.{index >> 8}.{index & 255}:8080', 'namespace': f'team-{namespace}', 'node': f'node-{index % NODES}',
        'pod': f'service{index}-7d9f8b6c5d-x{index:04x}', 'severity': ('critical', 'warning', 'warning', 'info')[rule % 4],
    }


def alerts(count: int, start: float) -> list[Json]:
    """The sources of inhibitions come first. None has an end yet."""
    sources = [{'alertname': 'NodeDown', 'node': f'node-{node}', 'severity': 'critical'} for node in range(NODES_DOWN)]
    return [{
        'labels': names,
        'annotations': {
            'summary': 'A workload needs attention.',
            'description': f'{names.get("pod", "The kubelet")} on {names["node"]} has not been healthy for more than 15 minutes.',
            'runbook_url': f'https://runbooks.example/{names["alertname"]}',
        },
        'startsAt': timestamp(start),
        'generatorURL': f'http://prometheus.example/graph?g0.expr=problem%7Brule%3D%22{names["alertname"]}%22%7D+%3E+0&g0.tab=1',
    } for names in [*sources, *map(labels, range(count - NODES_DOWN))]]


def silences(count: int, alert_count: int, start: float) -> Iterator[Json]:
    """Each mutes one alert. Three in ten have a regular expression, and one in ten has nothing else."""
    for number in range(count):
        index = number * alert_count // count
        target = labels(index)
        namespace = ('namespace', target['namespace'], False)
        matchers = {
            0: [('pod', f'service{index}-[a-z0-9]+-x[0-9a-f]{{4}}', True)],
            1: [namespace, ('pod', f'service{index}-.*', True)],
            2: [namespace, ('pod', f'(service|worker){index}-.+', True)],
        }.get(number % 10, [('alertname', target['alertname'], False), ('pod', target['pod'], False)])
        yield {
            'matchers': [{'name': name, 'value': value, 'isRegex': is_regex} for name, value, is_regex in matchers],
            'startsAt': timestamp(start), 'endsAt': timestamp(start + 86400), 'createdBy': 'ada', 'comment': f'Planned maintenance, ticket {number}',
        }


@contextlib.contextmanager
def webhook() -> Iterator[tuple[str, collections.Counter[Notification]]]:
    """Yields its URL, and how often each notification has arrived."""
    received: collections.Counter[Notification] = collections.Counter()
    lock = threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = 'HTTP/1.1'

        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers['Content-Length'])))
            with lock:
                received[body['groupKey'], tuple(sorted((alert['fingerprint'], alert['status']) for alert in body['alerts']))] += 1
            self.send_response(200)
            self.send_header('Content-Length', '0')
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    class Server(http.server.ThreadingHTTPServer):
        # All groups are due at once, and a dropped connection would be retried.
        request_queue_size = 4096

    with Server(('127.0.0.1', 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f'http://127.0.0.1:{server.server_port}/', received
        finally:
            server.shutdown()
