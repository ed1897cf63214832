"""The queries, and how to run them on each API."""
import json
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any, NamedTuple

from harness.traces.workload import MS, Span

# The contents of facts.json.
Facts = dict[str, Any]


class Search(NamedTuple):
    """Finds all traces in which at least `min_spans` spans pass `test`. Its second argument is the user id that replaces USER."""
    traceql: str
    logsql: str | None
    test: Callable[[Span, str], bool]
    min_spans: int = 1


def is_below(span: Span, service: str) -> bool:
    return span.parent is not None and (span.parent.pod.service == service or is_below(span.parent, service))


SEARCHES = {
    'one user': Search(
        '{ span.user.id = "USER" }',
        '"span_attr:user.id":="USER" | uniq by (trace_id)',
        lambda s, user: s.attributes.get('user.id') == user),
    'service, attribute, duration': Search(
        '{ resource.service.name = "catalog" && span.db.system.name = "postgresql" && duration > 100ms }',
        '{"resource_attr:service.name"="catalog"} "span_attr:db.system.name":=postgresql duration:>100000000 | uniq by (trace_id)',
        lambda s, _: s.end - s.start > 100 * MS and s.pod.service == 'catalog' and s.scope == 'sql'),
    'regex': Search(
        '{ span.db.query.text =~ ".*:4242.*" }',
        '"span_attr:db.query.text":~":4242" | uniq by (trace_id)',
        lambda s, _: ':4242' in str(s.attributes.get('db.query.text', ''))),
    'descendant': Search(
        '{ resource.service.name = "checkout" } >> { status = error && span.db.system.name = "postgresql" }',
        None,
        lambda s, _: bool(s.error) and s.scope == 'sql' and is_below(s, 'checkout')),
    'count per trace': Search(
        '{ span.db.operation.name = "SELECT" } | count() > 16',
        '"span_attr:db.operation.name":=SELECT | stats by (trace_id) count() n | filter n:>16',
        lambda s, _: s.attributes.get('db.operation.name') == 'SELECT', min_spans=17),
}


def fetch(url: str, **params: str | int) -> bytes:
    request = urllib.request.Request(f'{url}?{urllib.parse.urlencode(params)}', headers={'Accept': 'application/json'})
    with urllib.request.urlopen(request, timeout=120) as reply:
        return bytes(reply.read())


def tempo_answer(url: str, name: str, facts: Facts, trace_id: str | None) -> int:
    """Runs a query on Tempo's API and returns the number of spans, traces, series or values."""
    def get(path: str, **params: str | int) -> Any:
        return json.loads(fetch(url + path, start=facts['start'] - 60, end=facts['end'], **params))

    if name == 'trace by id':
        return len({span['spanId'] for resource in json.loads(fetch(f'{url}/api/v2/traces/{trace_id}'))['trace'].get('resourceSpans', [])
                    for scope in resource['scopeSpans'] for span in scope['spans']})
    if name in SEARCHES:
        return len(get('/api/search', q=SEARCHES[name].traceql.replace('USER', facts['user']), limit=100000).get('traces', []))
    if name == 'tag values':
        return len(get('/api/v2/search/tag/resource.k8s.pod.name/values').get('tagValues', []))
    if name == 'p99 by name':
        q = '{ kind = server } | quantile_over_time(duration, .99) by (name) with (exemplars=false)'
        return len(get('/api/metrics/query_range', q=q, step='60s').get('series', []))
    answer = get('/api/metrics/query_range', q='{} | rate() by (resource.service.name) with (exemplars=false)', step='60s')
    rates: list[float] = [sample.get('value', 0) for series in answer.get('series', []) for sample in series['samples']]
    return round(60 * sum(rates))


def victoriatraces_answer(url: str, name: str, facts: Facts, trace_id: str | None) -> int | None:
    """Like `tempo_answer`, for VictoriaTraces. Returns None if it cannot express the query."""
    def rows(q: str) -> list[dict[str, str]]:
        return list(map(json.loads, fetch(url + '/select/logsql/query', query=q, start=facts['start'], end=facts['end']).splitlines()))

    if name == 'trace by id':
        return len(json.loads(fetch(f'{url}/select/jaeger/api/traces/{trace_id}'))['data'][0]['spans'])
    if name in SEARCHES:
        logsql = SEARCHES[name].logsql
        return len(rows(logsql.replace('USER', facts['user']))) if logsql else None
    if name == 'tag values':
        return len([row for row in rows('* | uniq by ("resource_attr:k8s.pod.name")') if any(row.values())])
    if name == 'p99 by name':
        return len({row['name'] for row in rows('kind:=2 | stats by (_time:1m, name) quantile(0.99, duration) p')})
    return sum(int(row['n']) for row in rows('{name!=""} | stats by (_time:1m, "resource_attr:service.name") count() n'))


APIS = {'tempo': tempo_answer, 'victoriatraces': victoriatraces_answer}
