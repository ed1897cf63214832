"""Fills a server with more data of each kind than a query's memory holds."""
import datetime
import json
import time
import urllib.error
import urllib.request
from collections.abc import Iterable

SECOND = 10**9


def post(url: str, body: object, content_type: str = 'application/json') -> None:
    """Retries while the server is busy."""
    data = (body if isinstance(body, str) else json.dumps(body)).encode()
    for _ in range(300):
        try:
            urllib.request.urlopen(urllib.request.Request(url, data, {'Content-Type': content_type}), timeout=1800).close()
            return
        except urllib.error.HTTPError as error:
            if error.code != 503:
                raise SystemExit(f'{url}: {error.code} {error.read(500)!r}') from error
            time.sleep(1)
    raise SystemExit(f'{url} stays busy')


def batches(count: int, size: int) -> Iterable[range]:
    return (range(start, start + size) for start in range(0, count, size))


def rfc3339(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).strftime('%Y-%m-%dT%H:%M:%SZ')


def traces(url: str, now: int) -> None:
    """100,000 spans of 2 kB with distinct names and values, from 1,000 services. Half of them are in trace 1."""
    def text(key: str, value: str) -> object:
        return {'key': key, 'value': {'stringValue': value}}

    def span(n: int) -> object:
        start = (now - 600) * SECOND + n * 10**6
        return {'traceId': f'{1 if n < 50_000 else 2 + n % 100:032x}', 'spanId': f'{n + 101:016x}', 'parentSpanId': f'{n + 1:016x}',
                'name': f'call {n}', 'kind': 2 + n // 100 % 2, 'startTimeUnixNano': start, 'endTimeUnixNano': start + n,
                'attributes': [text('statement', f'{n} ' + 'x' * 2000), text(f'key{n % 10_000}', '1'), text('peer.service', f'peer{n}')]}

    for batch in batches(1000, 10):
        post(f'{url}/v1/traces', {'resourceSpans': [
            {'resource': {'attributes': [text('service.name', f's{s}'), text('k8s.namespace.name', 'shop')]},
             'scopeSpans': [{'spans': [span(s * 100 + n) for n in range(100)]}]} for s in batch]})


def profiles(url: str, now: int) -> None:
    """32,000 distinct stacks of 120 Java frames, from 64 pods."""
    def stack(n: int) -> str:
        return ';'.join(f'com.example.shop.service.internal.Handler{depth}.call{n >> (119 - depth)}' for depth in range(120))

    for batch in batches(32_000, 500):
        post(f'{url}/ingest?name=shop.cpu%7Bnamespace=shop,pod=p{batch.start}%7D&format=folded&from={now - 60}&until={now - 50}',
             ''.join(f'{stack(n)} {n + 1}\n' for n in batch), 'text/plain')


def objects(url: str, now: int) -> None:
    """35,000 pods of 6 kB that were created within the last hour."""
    def version(n: int) -> object:
        name, env = f'pod-{n}', [{'name': f'SETTING_{i}', 'value': f'{n} ' + 'v' * 270} for i in range(20)]
        pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name, 'namespace': 'shop'},
               'spec': {'containers': [{'name': 'app', 'image': 'app:1', 'env': env}]}, 'status': {'phase': 'Pending'}}
        return {'time': (now - 600) * SECOND + n, 'resource_version': str(n), 'action': 'created', 'object': json.dumps(pod), 'diff': [],
                'id': {'api_version': 'v1', 'kind': 'Pod', 'namespace': 'shop', 'name': name, 'uid': name}}

    for batch in batches(35_000, 500):
        post(f'{url}/api/v1/kubernetes/upload', {'cluster': 'eu', 'versions': [version(n) for n in batch]})


def alerting(url: str, now: int) -> None:
    """200 dashboards of 500 kB, 10,000 rules, 2,000 silences, and 16,000 alerts of 4 kB, which fit beside the reserved part of the state."""
    for n in range(200):
        post(f'{url}/api/v1/dashboards', {'uid': f'd{n}', 'title': f'd{n}', 'panels': [{'type': 'text', 'description': 'x' * 5000}] * 100})
    for n in range(100):
        rules = [{'alert': f'A{i}', 'expr': 'up == 0', 'annotations': {'text': 'x' * 500}} for i in range(100)]
        post(f'{url}/prometheus/config/v1/rules/shop', {'name': f'g{n}', 'interval': '12h', 'rules': rules}, 'application/yaml')
    for n in range(2000):
        post(f'{url}/alertmanager/api/v2/silences', {'matchers': [{'name': 'pod', 'value': f'p{n}', 'isRegex': False}], 'createdBy': 'bench',
                                                     'comment': 'x' * 1000, 'startsAt': rfc3339(now), 'endsAt': rfc3339(now + 86400)})
    for batch in batches(16_000, 500):
        alerts = [{'labels': {'alertname': 'Down', 'pod': f'p{n}'}, 'annotations': {'text': 'x' * 4000}, 'endsAt': rfc3339(now + 86400)}
                  for n in batch]
        post(f'{url}/alertmanager/api/v2/alerts', alerts)
