"""The questions about metrics. Prometheus gets the same samples, and is their oracle."""
import contextlib
import functools
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from harness.compare import answers, runner, servers, signals
from harness.shapes import samples
from harness.shapes.model import (
    DAY,
    HOUR,
    NATIVE,
    PEER,
    VALUE,
    Answer,
    Ask,
    Peer,
    Question,
    Row,
    Rows,
    Shape,
    Writes,
    get,
    sql,
)

VICTORIA_METRICS, PROMETHEUS = 'VictoriaMetrics', 'Prometheus'
# All samples fit into its head, so it accepts them however old they are.
ORACLE_FLAGS = ('--storage.tsdb.min-block-duration=1y', '--storage.tsdb.max-block-duration=1y', '--query.max-samples=2000000000', '--query.timeout=1h')
WRITE = '/api/v1/write'


@contextlib.contextmanager
def oracle(writes: Writes, start: int, end: int, scale: float, prometheus: Path) -> Iterator[Callable[[Question], Answer]]:
    with tempfile.TemporaryDirectory(prefix='sextant-oracle-') as directory, servers.prometheus_at(prometheus, ORACLE_FLAGS, Path(directory)) as server:
        for write in filter(None, writes(start, end, scale)):
            runner.send(server, runner.Work([], signals.SNAPPY, {}), [(WRITE, write[1])])
        yield lambda question: Rows(question.asks[NATIVE].rows(question.asks[NATIVE].request.fetch(server)))


def both(ask: Ask) -> dict[str, Ask]:
    return {NATIVE: ask, PEER: ask}


def promql(query: str, end: int, seconds: int = 0, step: int = 15) -> dict[str, Ask]:
    def rows(body: Any) -> list[Row]:
        return [{**one['metric'], 'time': float(at) if seconds else None, VALUE: value} for one in body['data']['result'] for at, value in answers.points(one)]

    if seconds:
        return both(get('/api/v1/query_range', rows, query=query, start=end - seconds, end=end, step=step))
    return both(get('/api/v1/query', rows, query=query, time=end))


def listing(path: str, end: int, seconds: int, match: str = '') -> dict[str, Ask]:
    def rows(body: Any) -> list[Row]:
        return list(body['data']) if path == 'series' else [{'text': text} for text in body['data']]

    return both(get(f'/api/v1/{path}', rows, start=end - seconds, end=end - 1, **({'match[]': match} if match else {})))


def pod(number: int) -> str:
    return str(samples.pod_name([number])[0].as_py().decode())


Questions = Iterator[tuple[str, dict[str, Ask]]]


def churn(end: int) -> Questions:
    memory = 'container_memory_working_set_bytes'
    p90 = 'histogram_quantile(0.9, sum by (le, destination_workload) (rate(istio_request_duration_milliseconds_bucket{%s}[5m])))'
    by_node = 'sum by (namespace) (rate(container_cpu_usage_seconds_total[5m]) * on (namespace, pod) group_left (node) topk by (namespace, pod) (1, kube_pod_info))'
    yield 'one series, an hour', promql(f'{memory}{{pod="{pod(3)}"}}', end, HOUR, 60)
    yield 'all of a pod, an instant', promql(f'max by (__name__, le, phase, resource) (last_over_time({{pod="{pod(3)}"}}[5m]))', end) | sql(
        f"SELECT name AS __name__, le, phase, resource, max_by(value, time) AS value FROM samples WHERE pod = '{pod(3)}' AND $time GROUP BY 1, 2, 3, 4", end, 300)
    yield 'series of a pod', listing('series', end, 2 * DAY, f'{{pod="{pod(3)}"}}')
    yield 'names by a regex', promql('count by (__name__) ({__name__=~".*bytes.*"})', end)
    yield 'p90 of a workload, an hour', promql(p90 % 'destination_workload="billing"', end, HOUR, 60)
    yield 'p90 of all, an hour', promql(p90 % '', end, HOUR, 60)
    yield 'p90 of all, two days', promql(p90 % '', end, 2 * DAY, 300)
    yield 'join, an instant', promql(by_node, end)
    yield 'join, two days', promql(by_node, end, 2 * DAY, 120)
    # The second term breaks ties.
    yield 'top pods, two days', promql(f'topk(5, max_over_time({memory}[2m]) + max_over_time(container_memory_rss[2m]) / 1e9)', end, 2 * DAY, 120)
    yield 'subquery', promql('max_over_time(sum by (namespace) (rate(container_cpu_usage_seconds_total[5m]))[1d:1m])', end)
    yield 'peak by namespace', promql(f'max by (namespace) (max_over_time({memory}[2d]))', end) | sql(
        f"SELECT namespace, max(value) AS value FROM samples WHERE name = '{memory}' AND $time GROUP BY 1", end, 2 * DAY)
    yield 'pods of a namespace', listing('label/pod/values', end, 2 * DAY, '{namespace="team-0"}') | sql("SELECT DISTINCT pod AS text FROM metrics WHERE namespace = 'team-0'")
    yield 'metric names', listing('label/__name__/values', end, 2 * DAY) | sql('SELECT DISTINCT name AS text FROM metrics')
    yield 'namespaces of samples', listing('label/namespace/values', end, 2 * DAY) | sql(
        'SELECT DISTINCT namespace AS text FROM samples WHERE $time AND namespace IS NOT NULL', end, 2 * DAY)
    yield 'label names', listing('labels', end, DAY, '{namespace="team-0"}')


def gaps(end: int) -> Questions:
    yield 'one series, an hour', promql(f'sum_over_time(checkout_requests{{pod="{pod(1)}", route="billing"}}[5m])', end, HOUR, 300)
    yield 'one route, an hour', promql('sum(sum_over_time(checkout_requests{route="billing"}[5m]))', end, HOUR, 300)
    yield 'all, an instant', promql('sum(sum_over_time(checkout_requests[5m]))', end)
    yield 'all, two days', promql('sum(sum_over_time(checkout_requests[5m]))', end, 2 * DAY, 300)
    yield 'series of a pod', listing('series', end, HOUR, f'{{pod="{pod(1)}"}}')


def history(end: int) -> Questions:
    yield 'one series, an hour', promql('avg_over_time(node_load1{instance="node-1"}[5m])', end, HOUR, 60)
    yield 'a rack, an hour', promql('sum(rate(node_cpu_seconds_total{rack="rack-0"}[5m]))', end, HOUR, 60)
    yield 'all, an instant', promql('sum(last_over_time(node_load1[5m]))', end)
    yield 'all, an hour', promql('sum(rate(node_cpu_seconds_total[5m]))', end, HOUR, 60)
    yield 'all, 30 days', promql('sum(rate(node_cpu_seconds_total[1h]))', end, 30 * DAY, HOUR)
    yield 'a rack, daily quantiles', promql('quantile_over_time(0.95, node_load1{rack="rack-0"}[1d])', end, 30 * DAY, HOUR)
    yield 'a rack, an objective of 28 days', promql('sum(increase(node_cpu_seconds_total{rack="rack-0"}[28d]))', end, DAY, 300)
    yield 'a rack, weekly means', promql('avg_over_time(node_load1{rack="rack-0"}[7d])', end, 7 * DAY, 600)
    yield 'the newest samples', promql('sum by (instance) (node_load1{instance=~"node-[01]"})', end) | sql(
        "SELECT * FROM samples WHERE name = 'node_load1' AND instance IN ('node-0', 'node-1') ORDER BY time DESC LIMIT 2", columns=('instance', VALUE))
    yield 'racks of samples', listing('label/rack/values', end, 32 * DAY) | sql('SELECT DISTINCT rack AS text FROM samples')
    yield 'instances', listing('label/instance/values', end, 32 * DAY) | sql('SELECT DISTINCT instance AS text FROM metrics')


def names(end: int) -> Questions:
    yield 'one name', promql('avg_over_time(billing_account_account_seconds[5m])', end, HOUR, 60)
    yield 'names by a regex', promql('sum(last_over_time({__name__=~".*refund.*"}[2m]))', end, HOUR, 60)
    yield 'all of an instance', promql('last_over_time({instance="host-5"}[2m])', end) | sql(
        "SELECT name AS __name__, job, instance, namespace, max_by(value, time) AS value FROM samples WHERE instance = 'host-5' AND $time GROUP BY 1, 2, 3, 4", end, 120)
    yield 'all of a namespace', promql('count(last_over_time({namespace="team-1"}[2m]))', end, HOUR, 60)
    yield 'series by job', promql('count by (job) (last_over_time({__name__=~".+"}[1h]))', end) | sql('SELECT job, count(*) AS value FROM metrics GROUP BY 1')
    yield 'metric names', listing('label/__name__/values', end, HOUR) | sql('SELECT DISTINCT name AS text FROM metrics')
    yield 'names of a job', listing('label/__name__/values', end, HOUR, '{job="app-5"}')
    yield 'series of an instance', listing('series', end, HOUR, '{instance="host-5"}')


def buckets(end: int) -> Questions:
    p90 = 'histogram_quantile(0.9, sum by (le, path) (rate(api_request_duration_seconds_bucket{%s}[5m])))'
    yield 'p90 of all', promql(p90 % '', end - 15, 900)
    yield 'p90 of a path', promql(p90 % 'path=~"/api/service-1"', end - 15, 900)
    yield 'rates by path', promql('sum by (path) (irate(api_request_duration_seconds_bucket{le="+Inf"}[1m]))', end - 15, 900)


def native(end: int) -> Questions:
    p99 = 'histogram_quantile(0.99, sum by (route) (rate(rpc_duration_seconds{%s}[5m])))'
    yield 'one series, an hour', promql(f'histogram_avg(rate(rpc_duration_seconds{{pod="{pod(1)}", route="billing"}}[5m]))', end, HOUR, 60)
    yield 'p99 of a pod, an hour', promql(p99 % f'pod="{pod(1)}"', end, HOUR, 60)
    yield 'p99 of all, an instant', promql(p99 % '', end)
    yield 'p99 of all, an hour', promql(p99 % '', end, HOUR, 60)
    yield 'requests by namespace', promql('sum by (namespace) (histogram_count(rate(rpc_duration_seconds[5m])))', end, HOUR, 60)
    yield 'routes of a pod', listing('label/route/values', end, HOUR, f'{{pod="{pod(1)}"}}')


def otlp(end: int) -> Questions:
    """Each server gives resources other labels, so these use only the attributes of data points."""
    p95 = 'histogram_quantile(0.95, sum by (le, http_route) (rate(shop_request_duration_seconds_bucket{%s}[5m])))'
    yield 'gauges of a pod, an hour', promql('max by (http_route) (shop_queue_size_bytes{shard="s1"})', end, HOUR, 60)
    yield 'p95 of a pod, an hour', promql(p95 % 'shard="s1"', end, HOUR, 60)
    yield 'p95 of all, an hour', promql(p95 % '', end, HOUR, 60)
    yield 'orders by route', promql('sum by (http_route) (rate(shop_orders_total[5m]))', end, 1800, 60)
    yield 'routes', listing('label/http_route/values', end, HOUR) | sql('SELECT DISTINCT http_route AS text FROM metrics WHERE http_route IS NOT NULL')


def shape(seconds: int, writes: Writes, questions: Callable[[int], Questions]) -> Shape:
    return Shape(seconds, writes, functools.partial(oracle, writes), lambda end: ((name, Question(asks)) for name, asks in questions(end)), WRITE, signals.SNAPPY,
                 Peer(VICTORIA_METRICS, WRITE))


SHAPES = {
    'churn': shape(2 * DAY, samples.churn, churn),
    'gaps': shape(2 * DAY, samples.gaps, gaps),
    'history': shape(32 * DAY, samples.history, history),
    'names': shape(HOUR, samples.names, names),
    'buckets': shape(1200, samples.buckets, buckets),
    # VictoriaMetrics would turn each histogram into many series.
    'native': shape(HOUR, samples.native, native)._replace(peer=Peer(PROMETHEUS, WRITE)),
    'otlp': shape(HOUR, samples.translated_otlp, otlp)._replace(writes=samples.otlp, write_path='/v1/metrics', headers=signals.PROTOBUF,
                                                                peer=Peer(VICTORIA_METRICS, '/opentelemetry/v1/metrics')),
}
