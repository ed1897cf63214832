"""The fixed queries of one pod, namespace and cluster. Each name begins with its signal."""
import collections
import json
import math
import zlib
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from harness.compare import answers, signals
from harness.compare.answers import Digest
from harness.compare.runner import Query
from harness.compare.servers import Server
from harness.diagnosis import workload as simulation
from harness.growth import rows
from harness.growth.cluster import RECENT_SECONDS, Cluster
from harness.traces.queries import fetch

# The results of the queries with this in their names change with the neighbours.
EVERYWHERE = 'all clusters'
# The name of a write that reads the state.
LISTING = 'resources: an agent lists its objects again'
LINES_MAX = 1000
TRACES_MAX = 10_000


class Call(NamedTuple):
    path: str
    params: dict[str, str | int]
    digest: Callable[[bytes], Digest]


def get(path: str, digest: Callable[[Any], Digest], **params: str | int) -> Call:
    return Call(path, params, lambda body: digest(json.loads(body)))


def query(ours: Call, victoria: Call | None = None, expected: Digest | None = None) -> Query:
    def ask(server: Server) -> tuple[Call, bytes] | None:
        call = victoria if server.is_victoria else ours
        return (call, fetch(server.read_url + call.path, **call.params)) if call else None

    return Query(ask, lambda response: response[0].digest(response[1]), expected)


def unordered(items: Iterable[object]) -> Digest:
    hashes = [zlib.crc32(json.dumps(item, sort_keys=True).encode()) for item in items]
    return len(hashes), sum(hashes)


def lines_of(body: Any) -> Digest:
    return unordered(line for stream in body['data']['result'] for _, line, *_ in stream['values'])


def traces_of(body: Any) -> Digest:
    return unordered(int(trace['traceID'], 16) for trace in body.get('traces', []))


def logsql(text: str, digest: Callable[[list[Any]], Digest], seconds: range, **params: int) -> Call:
    return Call('/select/logsql/query', {'query': text, 'start': seconds.start, 'end': seconds.stop, **params},
                lambda body: digest(list(map(json.loads, body.splitlines()))))


def last_lines(labels: dict[str, str], seconds: range, expected: Digest | None = None) -> Query:
    streams = rows.selector(labels)
    return query(get('/loki/api/v1/query_range', lines_of, query=streams, start=seconds.start, end=seconds.stop, limit=LINES_MAX),
                 logsql(streams, lambda found: unordered(row['_msg'] for row in found), seconds, limit=LINES_MAX), expected)


def log_totals(ours: str, theirs: str, seconds: range, expected: Iterable[int]) -> Query:
    def totals(body: Any) -> Digest:
        return unordered(round(float(series['value'][1])) for series in body['data']['result'])

    return query(get('/loki/api/v1/query', totals, query=ours, time=seconds.stop, nocache=1),
                 logsql(theirs, lambda found: unordered(int(row['n']) for row in found), seconds), unordered(expected))


def promql(text: str, seconds: range) -> Query:
    # The first window lies within the period too.
    call = get('/api/v1/query_range', answers.series, query=text, start=seconds.start + 600, end=seconds.stop - 60, step=60, nocache=1)
    return query(call, call)


def span_filters(place: dict[str, str]) -> tuple[str, str]:
    """In TraceQL and LogsQL."""
    return (' && '.join(f'resource.k8s.{name}.name = "{value}"' for name, value in place.items()),
            ' '.join(f'"resource_attr:k8s.{name}.name":="{value}"' for name, value in place.items()))


def trace_search(ours: str, theirs: str | None, seconds: range) -> Query:
    peer = logsql(f'{theirs} | uniq by (trace_id)', lambda found: unordered(int(row['trace_id'], 16) for row in found), seconds)
    return query(get('/tempo/api/search', traces_of, q=ours, start=seconds.start, end=seconds.stop, limit=TRACES_MAX), peer if theirs else None)


def p99_by_service(place: dict[str, str], seconds: range) -> Query:
    """The peer estimates quantiles in another way, so only its number of services agrees."""
    def digest(body: Any) -> Digest:
        return len(body['series']), math.fsum(sample.get('value', 0) for series in body['series'] for sample in series['samples'])

    (ours, theirs), service = span_filters(place), 'resource_attr:service.name'
    text = f'{{ {ours} }} | quantile_over_time(duration, .99) by (resource.service.name) with (exemplars=false)'
    return query(get('/tempo/api/metrics/query_range', digest, q=text, start=seconds.start, end=seconds.stop, step='60s'),
                 logsql(f'{theirs} | stats by (_time:1m, "{service}") quantile(0.99, duration) n',
                        lambda found: (len({row[service] for row in found}), math.fsum(float(row['n']) for row in found) / 1e9), seconds))


def trace_by_id(trace_id: bytes) -> Query:
    def spans(body: Any) -> Digest:
        return sum(len(scope['spans']) for resource in body['trace'].get('resourceSpans', []) for scope in resource['scopeSpans'])

    return query(get(f'/tempo/api/v2/traces/{trace_id.hex()}', spans),
                 get(f'/select/jaeger/api/traces/{trace_id.hex()}', lambda body: len(body['data'][0]['spans'])), len(rows.failed_trace()))


def flame_graph(place: dict[str, str], seconds: range) -> Query:
    return query(get('/pyroscope/render', lambda body: int(body['flamebearer']['numTicks']),
                     query=f'process_cpu:cpu:nanoseconds:cpu:nanoseconds{rows.selector(place)}', **{'from': seconds.start, 'until': seconds.stop}))


def causes(body: Any) -> Digest:
    """Empty unless the diagnosis is complete and the broken workload is first."""
    names = [finding['object']['name'] for finding in body['data']['findings']]
    is_complete = all(signal['status'] in ('ok', 'empty') for signal in body['data']['signals'])
    return unordered(names if is_complete and names[:1] == [simulation.BROKEN] else [])


def of(observed: Cluster) -> dict[str, Query]:
    seconds, first = range(observed.end - RECENT_SECONDS, observed.end), observed.pods[0]
    cluster = {'cluster': first.cluster}
    namespace = cluster | {'namespace': first.namespace}
    pod = namespace | {'pod': first.name}
    # Sextant also stores events as lines, which have no container.
    app = {'container': 'app'}
    of_namespace, of_cluster = rows.selector(namespace | app), rows.selector(cluster | app)
    pod_spans, cluster_spans = span_filters(pod), span_filters(cluster)
    lines = observed.lines(seconds)
    last_of_pod = unordered(line.decode() for line in lines[first][-LINES_MAX:])
    by_namespace: dict[str, list[bytes]] = collections.defaultdict(list)
    for one, texts in lines.items():
        by_namespace[one.namespace] += texts
    found = {
        "logs: a pod's last lines": last_lines(pod, seconds, last_of_pod),
        "logs: a pod's last lines, by its name alone": last_lines({'pod': first.name}, seconds, last_of_pod),
        "logs: a namespace's last lines": last_lines(namespace | app, seconds),
        "logs: a namespace's errors, counted": log_totals(
            f'sum(count_over_time({of_namespace} |= "error" [{len(seconds)}s])) or vector(0)', f'{of_namespace} ~"error" | stats count() n', seconds,
            [sum(b'error' in line for line in by_namespace[first.namespace])]),
        "logs: a cluster's bytes by namespace": log_totals(
            f'sum by (namespace) (bytes_over_time({of_cluster} [{len(seconds)}s]))', f'{of_cluster} | stats by (namespace) sum_len(_msg) n', seconds,
            [sum(map(len, texts)) for texts in by_namespace.values() if texts]),
        f'logs: the last lines of {EVERYWHERE}': last_lines(app, seconds),
        "traces: a pod's traces": trace_search(f'{{ {pod_spans[0]} }}', pod_spans[1], seconds),
        "traces: a namespace's p99 by service": p99_by_service(namespace, seconds),
        "traces: a cluster's p99 by service": p99_by_service(cluster, seconds),
        "traces: a cluster's failed traces": trace_search(f'{{ {cluster_spans[0]} && status = error }}', f'{cluster_spans[1]} status_code:=2', seconds),
        'traces: a trace by id': trace_by_id(observed.trace_id),
        f'traces: failed descendants in {EVERYWHERE}': trace_search('{ kind = server } >> { status = error }', None, seconds),
    }
    for title, place in ('pod', pod), ('namespace', namespace), ('cluster', cluster):
        objects = {'name' if name == 'pod' else name: value for name, value in place.items()}
        condition = ' AND '.join(f"{name} = '{value}'" for name, value in objects.items())
        uids = unordered(observed.pod_uid(one) for one in observed.pods if place.items() <= one.labels.items())
        found |= {
            f"metrics: a {title}'s CPU": promql(f'sum by (workload) (rate({rows.METRICS[0]}{rows.selector(place)}[5m]))', seconds),
            f"profiles: a {title}'s flame graph": flame_graph(place, seconds),
            f"resources: a {title}'s state": query(
                get('/api/v1/resources', lambda body: unordered(one['uid'] for one in body['data']), kind='Pod', **objects), expected=uids),
            f"events: a {title}'s events": signals.sql(
                f'SELECT time, name, reason, message FROM events WHERE {condition} AND time >= to_timestamp({seconds.start})', unordered),
        }
    for title, place in ('namespace', namespace), ('cluster', cluster):
        found[f'diagnosis: a {title}'] = query(get('/api/v1/diagnosis', causes, at=observed.end, timeout='2m', **place))
    return dict(sorted(found.items(), key=lambda item: signal_of(item[0])))


def signal_of(name: str) -> str:
    return name.partition(':')[0]
