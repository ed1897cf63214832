"""A storm with an alert for each workload, routed as in the chart's example."""
import contextlib
import http.server
import json
import re
import tempfile
import textwrap
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from harness.diagnosis import workload

EXAMPLE = Path(__file__).resolve().parents[3] / 'deploy/examples/alerting.yaml'
LISTING_SECONDS = 30


@contextlib.contextmanager
def receiver() -> Iterator[tuple[str, list[workload.Json]]]:
    """Yields a configuration file for the Alertmanager, and the notifications that it leads to."""
    pages: list[workload.Json] = []

    class Webhook(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            pages.append(json.loads(self.rfile.read(int(self.headers['Content-Length']))))
            self.send_response_only(200)
            self.end_headers()

    with http.server.ThreadingHTTPServer(('127.0.0.1', 0), Webhook) as server, tempfile.NamedTemporaryFile('w') as file:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        config = textwrap.dedent(EXAMPLE.read_text().split('config:\n', 1)[1])
        print(re.sub('https://[^/]+', f'http://127.0.0.1:{server.server_port}', config), file=file, flush=True)
        yield file.name, pages
        server.shutdown()


def lose_secret(url: str, at: int, namespace: str) -> None:
    """One pod of each workload now needs a Secret that does not exist."""
    waiting = {'reason': 'CreateContainerConfigError', 'message': 'secret "database" not found'}
    versions = []
    for name in workload.WORKLOADS:
        *_, version = workload.objects(at, namespace, name)
        pod = json.loads(version['object'])
        pod['spec']['containers'][0]['envFrom'].append({'secretRef': {'name': 'database'}})
        pod['status'] = {'phase': 'Pending', 'containerStatuses': [{'name': 'app', 'state': {'waiting': waiting}}]}
        versions.append(version | {'time': (at - 120) * 10**9, 'resource_version': '2', 'object': json.dumps(pod)})
    workload.post(f'{url}/api/v1/kubernetes/upload', {'cluster': workload.NAME, 'versions': versions})


def fire(url: str, namespaces: list[str], seconds: int) -> None:
    """Listing the alerts refreshes their context, as the evaluation of a rule does."""
    route = f'{url}/alertmanager/api/v2/alerts'
    start, end = (time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(time.time() + later)) for later in (0, 2 * seconds))
    labels = ({'alertname': f'Alert{index % 5}', 'severity': 'critical', 'cluster': workload.NAME, 'namespace': namespace, 'workload': name}
              for namespace in namespaces for index, name in enumerate(workload.WORKLOADS))
    workload.post(route, [{'labels': one, 'startsAt': start, 'endsAt': end} for one in labels])
    for _ in range(seconds // LISTING_SECONDS):
        urllib.request.urlopen(route, timeout=60).close()
        time.sleep(LISTING_SECONDS)
