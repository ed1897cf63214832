"""The requests and queries of each signal."""
import argparse
import functools
import itertools
import json
import random
import struct
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from harness import remote_write
from harness.compare import answers
from harness.compare.answers import Digest
from harness.compare.runner import Query, Request, Size, Work
from harness.compare.servers import Server
from harness.diagnosis import workload as simulation
from harness.traces import dataset, otlp, queries, workload

JSON = {'Content-Type': 'application/json'}
PROTOBUF = {'Content-Type': 'application/x-protobuf'}
SNAPPY = PROTOBUF | {'Content-Encoding': 'snappy'}
LOKI_PUSH = '/loki/api/v1/push'
METRICS_PEER = 'victoria_metrics', '/api/v1/write'
LOGS_PEER = 'victoria_logs', f'/insert{LOKI_PUSH}'
TRACES_PEER = 'victoria_traces', '/insert/opentelemetry/v1/traces'
SMALL_REQUEST_BYTES = 25_000
ONE_ROW_REQUESTS, ONE_ROW_CONNECTIONS = 40_000, 4
BATCHES, PODS_PER_BATCH, ROWS_PER_POD = 2000, 20, 50
# Each result is ordered and exact, so that the results of builds can be compared. The usage series have no pod.
AGGREGATIONS = {
    'count by name': "select name, count(*) n from samples where pod != '' group by 1 order by 1",
    'range by pod': "select pod, min(value) low, max(value) high from samples where name = 'http_requests_total' group by 1 order by 1",
    'maximum per minute and job':
        "select date_bin('1 minute', time) t, job, max(value) high from samples where name = 'http_requests_total' group by 1, 2 order by 1, 2",
    'distinct values': "select count(distinct value) n from samples where name = 'http_requests_total'",
    'series by namespace': "select namespace, count(distinct pod) pods, count(*) n from metrics where pod != '' group by 1 order by 1",
}
LOG_FILTERS = ['| json | user_id="5493"', '| json | user_id=5493 | __error__=""', '| json | duration_ms > 20000 | __error__=""',
               '|= "5"', '|= " 500 "', '!= "info"', '|~ "(?i)error"', '|~ "[0-9]{3}ms"', '|~ "^E[0-9]{4}"', '|~ "[a-z]+@[a-z]+"', '|~ "5[0-9][0-9]$"',
               '|~ "(?i)time.?out"', '|~ "user.*(failed|denied)"', r'|~ "\\b5[0-9][0-9]\\b"']


def query(path: str, digest: Callable[[Any], Digest], *, on_peer: bool = False, expected: Digest | None = None) -> Query:
    def ask(server: Server) -> bytes | None:
        if server.is_victoria and not on_peer:
            return None
        with urllib.request.urlopen(server.read_url + path, timeout=120) as reply:
            return bytes(reply.read())
    return Query(ask, lambda body: digest(json.loads(body)), expected)


def sql(statement: str, digest: Callable[[Any], Digest] = len) -> Query:
    return query('/api/v1/sql?' + urlencode({'q': statement}), digest)


def dealt(requests: Iterable[Request], connections: int = 2) -> list[list[Request]]:
    listed = list(requests)
    return [listed[first::connections] for first in range(connections)]


def generate(args: argparse.Namespace, data: Path, *command: str) -> None:
    if not data.exists():
        subprocess.run([args.tools / 'sextant-load-tests', *command, f'--out={data}'], stdout=subprocess.DEVNULL, check=True)


def generated_requests(data: Path, path: str) -> list[list[Request]]:
    return [[(path, body) for body in dataset.framed(file)] for file in sorted(data.glob('requests-*.bin'))]


def generated_paths(data: Path) -> dict[str, str]:
    return {name: f'{path}&nocache=1' for name, path in json.loads((data / 'queries.json').read_text())}


def generated_metrics(data: Path) -> Work:
    """VictoriaMetrics turns a native histogram into many series, so it gets the stream in `floats`, if there is one."""
    floats = generated_metrics(data / 'floats') if (data / 'floats').exists() else None
    asked = {name: query(path, answers.series, on_peer=not floats or name in floats.queries) for name, path in generated_paths(data).items()}
    size = Size(dataset.read_facts(data)['samples'], 'sample', 'million samples', 1e6)
    return Work(generated_requests(data, '/api/v1/push'), SNAPPY, asked, METRICS_PEER, size=size, for_victoria=floats)


def generated_sql(data: Path) -> Work:
    asked = {name: sql(text, answers.rows) for name, text in AGGREGATIONS.items()}
    return generated_metrics(data)._replace(queries=asked, peer=None)


def text_size(size: int) -> Size:
    return Size(size, 'byte of text', 'GB', 1e9)


def generated_logs(data: Path) -> Work:
    facts = dataset.read_facts(data)
    expected = {name: (rows, checksum) for name, (rows, checksum) in facts['expected'].items()}
    asked = {name: query(path, answers.logs, expected=expected.get(name)) for name, path in generated_paths(data).items()}
    return Work(generated_requests(data, LOKI_PUSH), PROTOBUF, asked, LOGS_PEER, size=text_size(facts['bytes']))


def metrics(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate', '--native=0', f'--series={round(100_000 * args.scale)}')
    now = int(time.time())
    single = remote_write.encode([({'__name__': 'single'}, remote_write.samples((at, at % 97) for at in range(now - 3600, now, 15)))])
    params = {'query': 'single', 'start': now - 3600, 'end': now, 'step': 15, 'nocache': 1}
    work = generated_metrics(data)
    work.connections[0].append(('/api/v1/push', single))
    work.queries['one series, 1 h'] = query(f'/api/v1/query_range?{urlencode(params)}', answers.series, on_peer=True)
    return work


def histograms(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate', f'--floats-out={data}/floats', f'--series={round(100_000 * args.scale)}')
    return generated_metrics(data)


def aggregations(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate', '--native=0', f'--series={round(100_000 * args.scale)}')
    return generated_sql(data)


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
    work, end_ns = generated_logs(data), dataset.read_facts(data)['end']
    in_logql = work.queries['JSON field equals']

    def count_of_field(server: Server) -> Any:
        if not server.is_victoria:
            return in_logql.ask(server)
        counted = queries.fetch(f'{server.read_url}/select/logsql/query', query='{namespace="shop"} status:=503 | stats count() n')
        point = [end_ns // 10**9, json.loads(counted)['n']]
        return json.dumps({'data': {'resultType': 'vector', 'result': [{'metric': {}, 'value': point}] if int(point[1]) else []}})

    return work._replace(queries=work.queries | {'JSON field equals': in_logql._replace(ask=count_of_field), 'patterns of a service': patterns})


def log_filters(args: argparse.Namespace, data: Path) -> Work:
    generate(args, data, 'generate-logs', f'--gigabytes={args.scale}')

    def count(stages: str) -> Query:
        params = {'query': f'sum(count_over_time({{cluster="prod-1"}} {stages} [6h]))', 'time': dataset.read_facts(data)['end'], 'nocache': 1}
        return query(f'/loki/api/v1/query?{urlencode(params)}', answers.logs)

    return generated_logs(data)._replace(queries={f'`{stages}`': count(stages) for stages in LOG_FILTERS}, peer=None)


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
    if not (files := list((args.pod_logs or data).glob('*.log'))):
        raise SystemExit(f'{args.pod_logs} has no *.log files')
    timed = sorted(push for file in files for push in pushes(file))
    count = query('/loki/api/v1/query?' + urlencode({'query': 'sum(count_over_time({namespace="shop"}[2h]))', 'nocache': 1}),
                  lambda body: int(body['data']['result'][0]['value'][1]))
    return Work([[(LOKI_PUSH, body) for _, body in timed]], JSON, {'count of lines': count}, LOGS_PEER,
                size=text_size(sum(file.stat().st_size for file in files)))


def batches(args: argparse.Namespace) -> Iterator[tuple[int, list[str]]]:
    """Unix nanoseconds and pods: each of ten nodes sends a batch every ten seconds."""
    count, now = max(2, round(BATCHES * args.scale)), int(time.time())
    return (((now + batch - count) * 10**9, [f'cart-{batch % 10}-{pod}' for pod in range(PODS_PER_BATCH)]) for batch in range(count))


def from_collector(args: argparse.Namespace, path: str, row: Callable[[int, int], bytes]) -> Work:
    """`row` encodes a metric or a log record, given its time and its number within the pod."""
    def resource(at: int, pod: str) -> bytes:
        attributes = otlp.key_values(1, {
            'k8s.cluster.name': 'eu', 'k8s.namespace.name': 'shop', 'k8s.pod.name': pod, 'k8s.container.name': 'app', 'k8s.node.name': 'node-1',
            'k8s.deployment.name': 'cart', 'service.name': 'cart', 'service.instance.id': f'shop.{pod}.app'})
        rows = b''.join(otlp.field(2, row(at, number)) for number in range(ROWS_PER_POD))
        return otlp.field(1, otlp.field(1, attributes) + otlp.field(2, rows))

    return Work(dealt((path, b''.join(resource(at, pod) for pod in pods)) for at, pods in batches(args)), PROTOBUF, {})


def otlp_metrics(args: argparse.Namespace, _: Path) -> Work:
    rng = random.Random(1)

    def gauge(at: int, number: int) -> bytes:
        point = struct.pack('<BQBd', 0x19, at, 0x21, rng.randrange(1000)) + otlp.key_value(7, 'topic', 'orders')
        return otlp.field(1, b'queue.length%d' % number) + otlp.field(5, otlp.field(1, point))

    return from_collector(args, '/v1/metrics', gauge)


def order(rng: random.Random) -> tuple[str, workload.Attributes]:
    """A line and its fields."""
    return (f'order {rng.getrandbits(64):x} was paid in {rng.randrange(900)} ms',
            {'route': f'/orders/{rng.randrange(20)}', 'status': 200, 'user': f'user-{rng.randrange(5000)}'})


def otlp_logs(args: argparse.Namespace, _: Path) -> Work:
    rng = random.Random(1)

    def record(at: int, number: int) -> bytes:
        line, fields = order(rng)
        return struct.pack('<BQ', 0x09, at + number) + otlp.field(3, b'INFO') + otlp.field(5, otlp.any_value(line)) + otlp.key_values(6, fields)

    return from_collector(args, '/v1/logs', record)


def bulk_logs(args: argparse.Namespace, _: Path) -> Work:
    rng = random.Random(1)

    def item(at: int, pod: str) -> str:
        line, fields = order(rng)
        kubernetes = {'namespace_name': 'shop', 'pod_name': pod, 'container_name': 'app', 'host': 'node-1'}
        document = {'@timestamp': at, 'message': line, 'level': 'info', **fields, 'kubernetes': kubernetes}
        return '{"create":{"_index":"logs"}}\n' + json.dumps(document) + '\n'

    bodies = (''.join(item(at + number, pod) for pod in pods for number in range(ROWS_PER_POD)) for at, pods in batches(args))
    return Work(dealt(('/_bulk', body.encode()) for body in bodies), {'Content-Type': 'application/x-ndjson'}, {})


def generated_traces(data: Path) -> Work:
    facts = dataset.read_facts(data)
    # Each lookup takes another trace, so that a cache of one trace's pages does not answer them all.
    ids = itertools.cycle(facts['ids'])

    def whole(name: str, server: Server) -> int | None:
        trace_id, spans = next(ids)
        api, prefix = ('victoriatraces', '') if server.is_victoria else ('tempo', server.tempo_prefix)
        found = queries.APIS[api](server.read_url + prefix, name, facts, trace_id)
        return int(found == spans) if name == 'trace by id' else found

    asked = {name: Query(functools.partial(whole, name), expected=count) for name, count in {'trace by id': 1, **facts['truth']}.items()}
    return Work(dealt(('/otlp/v1/traces', body) for body in dataset.bodies(data)), PROTOBUF, asked, TRACES_PEER, requests_per_second=10,
                size=Size(facts['spans'], 'span', 'million spans', 1e6))


def traces(args: argparse.Namespace, data: Path) -> Work:
    if not data.exists():
        dataset.generate(data, round(1_000_000 * args.scale), 1, int(time.time()) // 60 * 60 - 1800)
    work, facts = generated_traces(data), dataset.read_facts(data)

    def limited(traceql: str, logsql: str | None, start: int, end: int, server: Server) -> int:
        if server.is_victoria:
            return len(queries.fetch(f'{server.read_url}/select/logsql/query', query=f'{logsql} limit 20', start=start, end=end).splitlines())
        return len(json.loads(queries.fetch(f'{server.read_url}/tempo/api/search', q=traceql, limit=20, start=start, end=end)).get('traces', []))

    def jaeger(start: int, end: int, server: Server) -> int:
        url = f'{server.read_url}{"/select" if server.is_victoria else ""}/jaeger/api/traces'
        return len(json.loads(queries.fetch(url, service='catalog', minDuration='100ms', limit=20, start=start * 10**6, end=end * 10**6))['data'])

    five_minutes = facts['start'] + 1500, facts['start'] + 1800
    for name, (traceql, logsql) in {
        'service, attribute, duration': queries.SEARCHES['service, attribute, duration'][:2],
        'a rare service': ('{ resource.service.name = "ledger" }', '{"resource_attr:service.name"="ledger"} | uniq by (trace_id)'),
        'an absent value': ('{ span.user.id = "nobody" }', '"span_attr:user.id":="nobody" | uniq by (trace_id)'),
        'any': ('{}', '{name!=""} | uniq by (trace_id)'),
    }.items():
        work.queries[f'20 of five minutes: {name}'] = Query(functools.partial(limited, traceql, logsql, *five_minutes))
    work.queries['Jaeger search, five minutes'] = Query(functools.partial(jaeger, *five_minutes))
    work.queries['Jaeger search, an hour'] = Query(functools.partial(jaeger, facts['start'], facts['end']))
    return work


def profiles(args: argparse.Namespace, _: Path) -> Work:
    rng, start = random.Random(1), int(time.time()) - 3600
    stacks = [';'.join(f'package{depth}.function{rng.randrange(1 + depth // 3)}' for depth in range(rng.randrange(8, 30))) for _ in range(3000)]
    requests = [('/ingest?' + urlencode({'name': f'shop.cpu{{namespace=shop,pod=pod-{pod}}}', 'from': at, 'until': at + 60}),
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
# These run only if they are named.
FURTHER: dict[str, Callable[[argparse.Namespace, Path], Work]] = {
    'one-sample': one_sample, 'one-line': one_line, 'one-span': one_span, 'short-series': short_series,
    'histograms': histograms, 'sql': aggregations, 'log-filters': log_filters,
    'otlp-metrics': otlp_metrics, 'otlp-logs': otlp_logs, 'bulk-logs': bulk_logs,
}
