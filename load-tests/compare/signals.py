"""The requests and queries of each signal."""
import argparse
import contextlib
import functools
import http.client
import itertools
import json
import random
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

import dataset
import otlp
import queries
import remote_write
import simulation
import workload
from servers import Server

JSON = {'Content-Type': 'application/json'}
PROTOBUF = {'Content-Type': 'application/x-protobuf'}
SNAPPY = PROTOBUF | {'Content-Encoding': 'snappy'}
LOKI_PUSH = '/loki/api/v1/push'
METRICS_PEER = 'victoria_metrics', '/api/v1/write'
LOGS_PEER = 'victoria_logs', f'/insert{LOKI_PUSH}'
TRACES_PEER = 'victoria_traces', '/insert/opentelemetry/v1/traces'
SMALL_REQUEST_BYTES = 25_000
ONE_ROW_REQUESTS, ONE_ROW_CONNECTIONS = 40_000, 4
RETRIES_MAX = 120

# A path and a body.
Request = tuple[str, bytes]
# Returns the size of its result, or None if the server has no such query.
Query = Callable[[Server], int | None]


class Work(NamedTuple):
    connections: list[list[Request]]
    headers: dict[str, str]
    queries: dict[str, Query]
    # The peer's option, and its path for writes.
    peer: tuple[str, str] | None = None
    requests_per_second: float = float('inf')


def send(server: Server, work: Work, requests: list[Request]) -> None:
    began = time.monotonic()
    with contextlib.closing(http.client.HTTPConnection(server.write_url.removeprefix('http://'), timeout=120)) as connection:
        for number, (path, body) in enumerate(requests):
            time.sleep(max(0, began + number * len(work.connections) / work.requests_per_second - time.monotonic()))
            for _ in range(RETRIES_MAX):
                connection.request('POST', work.peer[1] if work.peer and server.is_peer else path, body, work.headers)
                reply = connection.getresponse()
                text = reply.read()
                if reply.status not in (429, 503):
                    break
                time.sleep(0.5)
            if reply.status >= 300:
                raise SystemExit(f'{path}: {reply.status} {text[:300]!r}')


def cpu_ms(server: Server, query: Query) -> float:
    """Cheap queries repeat, so that a garbage collector's share counts."""
    before, end, runs = server.cpu(), time.monotonic() + 0.1, 0
    while not runs or time.monotonic() < end:
        query(server)
        runs += 1
    return float(server.cpu() - before) * 1000 / runs


def query(path: str, size: Callable[[Any], int], *, on_peer: bool = False) -> Query:
    def ask(server: Server) -> int | None:
        if server.is_peer and not on_peer:
            return None
        with urllib.request.urlopen(server.read_url + path, timeout=120) as reply:
            return size(json.load(reply))
    return ask


def sql(statement: str) -> Query:
    return query('/api/v1/sql?' + urlencode({'q': statement}), len)


def dealt(requests: Iterable[Request], connections: int = 2) -> list[list[Request]]:
    listed = list(requests)
    return [listed[first::connections] for first in range(connections)]


def generate(args: argparse.Namespace, data: Path, *command: str) -> None:
    if not data.exists():
        subprocess.run([args.tools / 'sextant-load-tests', *command, f'--out={data}'], stdout=subprocess.DEVNULL, check=True)


def generated_requests(data: Path, path: str) -> list[list[Request]]:
    return [[(path, body) for body in dataset.framed(file)] for file in sorted(data.glob('requests-*.bin'))]


def generated_queries(data: Path, *, on_peer: bool) -> dict[str, Query]:
    paths = json.loads((data / 'queries.json').read_text())
    return {name: query(f'{path}&nocache=1', lambda body: len(body['data']['result']), on_peer=on_peer) for name, path in paths}


def metrics(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate', '--native=0', f'--series={round(100_000 * args.scale)}')
    now = int(time.time())
    single = remote_write.encode([({'__name__': 'single'}, remote_write.samples((at, at % 97) for at in range(now - 3600, now, 15)))])
    params = {'query': 'single', 'start': now - 3600, 'end': now, 'step': 15, 'nocache': 1}
    one_series = query(f'/api/v1/query_range?{urlencode(params)}', lambda body: len(body['data']['result']), on_peer=True)
    return Work([*generated_requests(data, '/api/v1/push'), [('/api/v1/push', single)]], SNAPPY,
                generated_queries(data, on_peer=True) | {'one series, 1 h': one_series}, METRICS_PEER)


def short_series(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate', '--native=0', '--churn=0', '--scrapes=3', f'--series={round(1_000_000 * args.scale)}')
    return Work(generated_requests(data, '/api/v1/push'), SNAPPY, {}, METRICS_PEER)


def single_rows(args: argparse.Namespace) -> Iterator[tuple[dict[str, str], int]]:
    """Labels and Unix seconds: each of 100 pods has a row every second."""
    count, now = round(ONE_ROW_REQUESTS * args.scale), int(time.time())
    return (({'namespace': 'shop', 'pod': f'pod-{row % 100}'}, now + (row - count) // 100) for row in range(count))


def one_sample(args: argparse.Namespace, _: Path) -> Work:
    bodies = (remote_write.encode([(labels | {'__name__': 'up'}, remote_write.samples([(at, 1)]))]) for labels, at in single_rows(args))
    return Work(dealt((('/api/v1/push', body) for body in bodies), ONE_ROW_CONNECTIONS), SNAPPY, {}, METRICS_PEER)


def one_line(args: argparse.Namespace, _: Path) -> Work:
    streams = ({'stream': labels, 'values': [[str(at * 10**9), f'level=info msg="order {at} paid"']]} for labels, at in single_rows(args))
    return Work(dealt(((LOKI_PUSH, json.dumps({'streams': [one]}).encode()) for one in streams), ONE_ROW_CONNECTIONS), JSON, {}, LOGS_PEER)


def one_span(args: argparse.Namespace, _: Path) -> Work:
    start = time.time_ns() - workload.WINDOW_SECONDS * workload.SECOND
    spans = itertools.chain.from_iterable(workload.Shop(1).traces(round(ONE_ROW_REQUESTS * args.scale), start))
    return Work(dealt((('/otlp/v1/traces', otlp.encode_body([span])) for span in spans), ONE_ROW_CONNECTIONS), PROTOBUF, {}, TRACES_PEER)


def logs(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate-logs', f'--gigabytes={args.scale}')
    patterns = query('/loki/api/v1/patterns?' + urlencode({'query': '{app="checkout"}', 'since': '24h'}), lambda body: int(bool(body['data'])))
    asked = generated_queries(data, on_peer=False) | {'patterns of a service': patterns}
    in_logql = asked['JSON field equals']

    def count_of_field(server: Server) -> int | None:
        if not server.is_peer:
            return in_logql(server)
        counted = queries.fetch(f'{server.read_url}/select/logsql/query', query='{namespace="shop"} status:=503 | stats count() n')
        return int(json.loads(counted)['n'])

    return Work(generated_requests(data, LOKI_PUSH), PROTOBUF, asked | {'JSON field equals': count_of_field}, LOGS_PEER)


def pod_logs(args: argparse.Namespace, data: Path) -> Work:
    start = time.time_ns() - 1800 * 10**9

    def pushes(file: Path) -> Iterator[tuple[int, bytes]]:
        labels = {'cluster': 'prod-1', 'namespace': 'shop', 'pod': file.stem, 'container': 'app', 'node': 'node-1'}
        lines = file.read_text(errors='replace').splitlines()
        values = [(str(start + number * 1700 * 10**9 // len(lines)), line) for number, line in enumerate(lines)]
        count = max(1, len(values) * SMALL_REQUEST_BYTES // len(json.dumps(values)))
        for first in range(0, len(values), count):
            yield int(values[first][0]), json.dumps({'streams': [{'stream': labels, 'values': values[first:first + count]}]}).encode()

    if not args.pod_logs:
        generate(args, data, 'generate-logs', '--text', f'--gigabytes={args.scale / 10}')
    timed = sorted(push for file in (args.pod_logs or data).glob('*.log') for push in pushes(file))
    count = query('/loki/api/v1/query?' + urlencode({'query': 'sum(count_over_time({namespace="shop"}[2h]))', 'nocache': 1}),
                  lambda body: int(body['data']['result'][0]['value'][1]))
    return Work([[(LOKI_PUSH, body) for _, body in timed]], JSON, {'count of lines': count}, LOGS_PEER)


def traces(args: argparse.Namespace, data: Path) -> Work:
    if not data.exists():
        dataset.generate(data, round(1_000_000 * args.scale), 1, int(time.time()) // 60 * 60 - 1800)
    facts = dataset.read_facts(data)
    # Each lookup takes another trace, so that a cache of one trace's pages does not answer them all.
    ids = itertools.cycle(facts['ids'])

    def whole(name: str, server: Server) -> int | None:
        trace_id, spans = next(ids)
        api, prefix = ('victoriatraces', '') if server.is_peer else ('tempo', '/tempo')
        found = queries.APIS[api](server.read_url + prefix, name, facts, trace_id)
        return int(found == spans) if name == 'trace by id' else found

    def limited(traceql: str, logsql: str | None, start: int, end: int, server: Server) -> int:
        if server.is_peer:
            return len(queries.fetch(f'{server.read_url}/select/logsql/query', query=f'{logsql} limit 20', start=start, end=end).splitlines())
        return len(json.loads(queries.fetch(f'{server.read_url}/tempo/api/search', q=traceql, limit=20, start=start, end=end)).get('traces', []))

    def jaeger(start: int, end: int, server: Server) -> int:
        url = f'{server.read_url}{"/select" if server.is_peer else ""}/jaeger/api/traces'
        return len(json.loads(queries.fetch(url, service='catalog', minDuration='100ms', limit=20, start=start * 10**6, end=end * 10**6))['data'])

    asked: dict[str, Query] = {name: functools.partial(whole, name) for name in ['trace by id', *facts['truth']]}
    five_minutes = facts['start'] + 1500, facts['start'] + 1800
    for name, (traceql, logsql) in {
        'service, attribute, duration': queries.SEARCHES['service, attribute, duration'][:2],
        'a rare service': ('{ resource.service.name = "ledger" }', '{"resource_attr:service.name"="ledger"} | uniq by (trace_id)'),
        'an absent value': ('{ span.user.id = "nobody" }', '"span_attr:user.id":="nobody" | uniq by (trace_id)'),
        'any': ('{}', '{name!=""} | uniq by (trace_id)'),
    }.items():
        asked[f'20 of five minutes: {name}'] = functools.partial(limited, traceql, logsql, *five_minutes)
    asked['Jaeger search, five minutes'] = functools.partial(jaeger, *five_minutes)
    asked['Jaeger search, an hour'] = functools.partial(jaeger, facts['start'], facts['end'])
    return Work(dealt(('/otlp/v1/traces', body) for body in dataset.bodies(data)), PROTOBUF, asked, TRACES_PEER, requests_per_second=10)


def profiles(args: argparse.Namespace, _: Path) -> Work:
    rng, start = random.Random(1), int(time.time()) - 3600
    stacks = [';'.join(f'package{depth}.function{rng.randrange(1 + depth // 3)}' for depth in range(rng.randrange(8, 30))) for _ in range(3000)]
    requests = [('/ingest?' + urlencode({'name': f'shop.cpu{{pod=pod-{pod}}}', 'from': at, 'until': at + 60}),
                 '\n'.join(f'{stack} {rng.randrange(1, 20)}' for stack in rng.sample(stacks, 200)).encode())
                for at in range(start, start + 3000, 60) for pod in range(max(1, round(40 * args.scale)))]

    def flame_graph(matchers: str) -> Query:
        selector = f'process_cpu:cpu:nanoseconds:cpu:nanoseconds{{{matchers}}}'
        return query('/pyroscope/render?' + urlencode({'query': selector, 'from': start}), lambda body: int(body['flamebearer']['numTicks']))

    return Work(dealt(requests), {}, {'flame graph of a service': flame_graph('service_name="shop"'), 'flame graph of a pod': flame_graph('pod="pod-0"')})


def uploads(args: argparse.Namespace, content: Callable[[list[simulation.Json]], simulation.Json]) -> list[list[Request]]:
    """One request for the objects of each workload."""
    workloads = itertools.product(range(max(1, round(60 * args.scale))), simulation.WORKLOADS)
    versions = (list(simulation.objects(int(time.time()), f'team-{team}', name)) for team, name in workloads)
    return dealt(('/api/v1/kubernetes/upload', json.dumps({'cluster': 'eu'} | content(some)).encode()) for some in versions)


def resources(args: argparse.Namespace, _: Path) -> Work:
    return Work(uploads(args, lambda versions: {'versions': versions}), JSON, {
        'pods of a namespace': sql("SELECT name, object FROM resources_at(now()) WHERE kind = 'Pod' AND namespace = 'team-0'"),
        'versions by kind': sql('SELECT kind, count(*) FROM resources GROUP BY 1'),
    })


def events(args: argparse.Namespace, _: Path) -> Work:
    def repeated(versions: list[simulation.Json]) -> simulation.Json:
        return {'events': [{'time': time.time_ns() - (10 - count) * 60 * 10**9, 'id': one['id'], 'event_uid': one['id']['uid'],
                            'type': 'Warning', 'reason': 'BackOff', 'count': count} for one in versions for count in range(1, 8)]}

    return Work(uploads(args, repeated), JSON, {
        'warnings of a namespace': sql("SELECT reason, name, max(count) FROM events WHERE type = 'Warning' AND namespace = 'team-0' GROUP BY 1, 2"),
        'events by kind': sql('SELECT kind, count(*) FROM events GROUP BY 1'),
    })


ALL: dict[str, Callable[[argparse.Namespace, Path], Work]] = {
    'metrics': metrics, 'logs': logs, 'pod-logs': pod_logs, 'traces': traces, 'profiles': profiles, 'resources': resources, 'events': events,
}
# These have no queries.
WRITES: dict[str, Callable[[argparse.Namespace, Path], Work]] = {
    'one-sample': one_sample, 'one-line': one_line, 'one-span': one_span, 'short-series': short_series,
}
