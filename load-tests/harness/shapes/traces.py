"""The questions about traces. DuckDB gets the generator's columns, and is their oracle."""
import contextlib
import functools
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import duckdb
import pyarrow as pa

from harness.compare import signals
from harness.compare.restarts import Request
from harness.shapes import spans
from harness.shapes.columns import hexes
from harness.shapes.model import (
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
    get,
    sql,
)

VICTORIA_TRACES = 'VictoriaTraces'
SEARCH_LIMIT = 20
# The oracle has the tables `spans` and `attributes`. This joins them.
WITH_ATTRIBUTES = 'spans JOIN attributes USING (number)'
PEER_SERVICE = '{"resource_attr:service.name"="ledger"}'
Questions = Iterator[tuple[str, Question]]


@contextlib.contextmanager
def oracle(batches: spans.Batches, start: int, end: int, scale: float, _: Path) -> Iterator[Callable[[Question], Answer]]:
    def answer(question: Question) -> Answer:
        statement, limit = question.for_oracle
        result = database.execute(statement)
        return Rows([{column[0]: cell for column, cell in zip(result.description, row, strict=True)} for row in result.fetchall()], limit)

    tables = [(batch.span_table(), batch.attribute_table()) for batch in batches(start, end, scale)]
    with duckdb.connect() as database:
        for name, parts in zip(('spans', 'attributes'), zip(*tables, strict=True), strict=True):
            database.register(name, pa.concat_tables(parts))
        yield answer


def question(asks: dict[str, Ask], statement: str, limit: int | None = None) -> Question:
    return Question(asks, (statement, limit))


def logsql(query: str, end: int, seconds: int = HOUR) -> dict[str, Ask]:
    request = Request('/select/logsql/query?' + urlencode({'query': query, 'start': end - seconds, 'end': end}))
    return {PEER: Ask(request, lambda body: [json.loads(line) for line in body.splitlines()])}


def tempo(path: str, rows: Callable[[Any], list[Row]], end: int, seconds: int = HOUR, **params: object) -> dict[str, Ask]:
    return {NATIVE: get(f'/tempo/api/{path}', rows, start=end - seconds, end=end, **params)}


def search(traceql: str, filters: str, rows: str, end: int, more: dict[str, Ask] | None = None, seconds: int = HOUR) -> Question:
    """`filters` are the peer's, and `rows` the oracle's."""
    asks = tempo('search', lambda body: [{'trace_id': trace['traceID'].zfill(32)} for trace in body.get('traces', [])], end, seconds, q=traceql, limit=SEARCH_LIMIT)
    peer = logsql(f'{filters} | stats by (trace_id) min(_time) t | sort by (t desc) limit {SEARCH_LIMIT}', end, seconds) if filters else {}
    return question(asks | (more or {}) | peer, f'SELECT DISTINCT trace_id FROM {rows}', SEARCH_LIMIT)


def span_counts(traceql: str, filters: str, rows: str, by: tuple[str, str, str], end: int) -> Question:
    """Spans a minute. `by` has the names of one field in TraceQL, in the peer and in the oracle."""
    def points(body: Any) -> list[Row]:
        return [{'group': series['labels'][0]['value']['stringValue'], 'minute': int(sample['timestampMs']) // 60_000, VALUE: sample[VALUE]}
                for series in body.get('series', []) for sample in series['samples'] if sample.get(VALUE)]

    asks = tempo('metrics/query_range', points, end, q=f'{traceql} | count_over_time() by ({by[0]}) with (exemplars=false)', step='60s')
    return question(asks | logsql(f'{filters} | stats by (_time:1m, "{by[1]}") count() n', end),
                    f'SELECT {by[2]} AS "group", (began - 1) // 60_000_000_000 + 1 AS minute, count(*) AS value FROM {rows} GROUP BY ALL')


def tag_names(traceql: str, filters: str, condition: str, end: int, in_sql: str = '') -> Question:
    """The oracle's `condition` is on attributes and their spans, and `in_sql` is Sextant's."""
    asks = tempo('v2/search/tags', lambda body: [{'key': tag} for scope in body['scopes'] if scope['name'] == 'span' for tag in scope['tags']], end, q=traceql)
    asks |= sql(f'SELECT DISTINCT unnest(map_keys(attributes)) AS key FROM spans WHERE {in_sql or condition} AND $time', end, HOUR + 1)
    return question(asks | logsql(f'{filters} | field_names | filter name:~"^span_attr:" | fields name', end),
                    f"SELECT DISTINCT key FROM {WITH_ATTRIBUTES} WHERE scope = 'span' AND {condition}")


def tag_values(key: str, end: int, limit: int = 0) -> Question:
    """Of an attribute of spans, or of their `name`."""
    tag, field, rows = (f'span.{key}', f'span_attr:{key}', f"text FROM attributes WHERE key = '{key}'") if key != 'name' else (key, key, 'name AS text FROM spans')
    asks = tempo(f'v2/search/tag/{tag}/values', lambda body: [{'text': one[VALUE]} for one in body.get('tagValues', [])], end, limit=limit)
    return question(asks | logsql(f'"{field}":* | uniq by ("{field}") limit {limit}', end), f'SELECT DISTINCT {rows}', limit or None)


def comparison(traceql: str, condition: str, end: int) -> Question:
    """How many of the failed spans and of the others have each attribute."""
    def totals(body: Any) -> list[Row]:
        labelled = ((*series['labels'], series.get(VALUE, 0)) for series in body['series'])
        return [{'side': side['value']['stringValue'], 'key': name['key'], VALUE: count} for side, name, count in labelled
                if side['value']['stringValue'].endswith('_total') and name['key'].startswith('span.')]

    return question(tempo('metrics/query', totals, end, q=f'{traceql} | compare({{ status = error }})'), f"""
        SELECT if(failed, 'selection_total', 'baseline_total') AS side, 'span.' || key AS key, count(*) AS value
        FROM {WITH_ATTRIBUTES} WHERE scope = 'span' AND {condition} GROUP BY ALL""")


def jaeger(path: str, rows: Callable[[Any], list[Row]], **params: object) -> dict[str, Ask]:
    return {who: get(f'{prefix}/jaeger/api/{path}', lambda body: rows(body['data']), **params) for who, prefix in ((NATIVE, ''), (PEER, '/select'))}


def nth(number: int, salt: int) -> str:
    return str(hexes([number], salt, 16)[0].as_py().decode())


def trace(number: int) -> Question:
    def rows(found: Any) -> list[Row]:
        return [{'span_id': span['spanID'].zfill(16), 'name': span['operationName'], VALUE: span['duration']} for one in found for span in one['spans']]

    trace_id = nth(number, spans.TRACE_SALT)
    asks = jaeger(f'traces/{trace_id}', rows) | sql(f"SELECT span_id, name, duration_ns / 1000 AS value FROM spans WHERE trace_id = '{trace_id}'")
    return question(asks, f'SELECT span_id, name, duration // 1000 AS value FROM spans WHERE trace = {number}')


def request_id(number: int, end: int) -> Question:
    value = nth(number, spans.REQUEST_SALT)
    return search(f'{{ span.request.id = "{value}" }}', f'"span_attr:request.id":="{value}"', f"{WITH_ATTRIBUTES} WHERE key = 'request.id' AND text = '{value}'", end,
                  sql(f"SELECT DISTINCT trace_id FROM spans WHERE attributes['request.id'] = '{value}' AND $time", end, HOUR))


def of_any_spans(end: int) -> Questions:
    def texts(found: Any) -> list[Row]:
        return [{'text': text} for text in found]

    by_service = 'resource.service.name', 'resource_attr:service.name', 'service'
    below_ledger = """(WITH RECURSIVE below AS (SELECT number FROM spans WHERE number <> parent AND parent IN (SELECT number FROM spans WHERE service = 'ledger')
        UNION SELECT spans.number FROM spans JOIN below ON parent = below.number) SELECT * FROM below) JOIN spans USING (number) WHERE failed"""
    yield 'trace by id', trace(101)
    yield 'any 20, five minutes', search('{}', '{name!=""}', f'spans WHERE began + duration >= {(end - 300) * 10**9}', end, seconds=300)
    yield 'errors of a service', search('{ resource.service.name = "ledger" && status = error }', f'{PEER_SERVICE} status_code:=2',
                                        "spans WHERE service = 'ledger' AND failed", end)
    yield 'Jaeger services', question(jaeger('services', texts), 'SELECT DISTINCT service AS text FROM spans')
    yield 'Jaeger operations', question(jaeger('services/ledger/operations', texts), "SELECT DISTINCT name AS text FROM spans WHERE service = 'ledger'")
    yield 'spans by service', span_counts('{}', '{name!=""}', 'spans', by_service, end)
    yield 'roots by service', span_counts('{ nestedSetParent < 0 }', '{name!=""} parent_span_id:""', 'spans WHERE parent = number', by_service, end)
    yield 'descendants', search('{ resource.service.name = "ledger" } >> { status = error }', '', below_ledger, end)
    yield 'comparison of a service', comparison('{ resource.service.name = "ledger" }', "service = 'ledger'", end)
    yield 'slow traces', search('{ traceDuration > 500ms }', '', 'spans GROUP BY 1 HAVING max(began + duration) - min(began) > 500_000_000', end)


def wide(end: int) -> Questions:
    def having(key: str, condition: str = 'true') -> str:
        return f"{WITH_ATTRIBUTES} WHERE key = '{key}' AND {condition}"

    rare, number = 'app.ledger.digest_0', spans.RARE_LITERAL
    yield from of_any_spans(end)
    found = jaeger('traces', lambda all_found: [{'trace_id': one['traceID'].zfill(32), VALUE: len(one['spans'])} for one in all_found],
                   service='ledger', limit=SEARCH_LIMIT, start=(end - HOUR) * 10**6, end=end * 10**6)
    yield 'Jaeger search', question(found, "SELECT trace_id, count(*) AS value FROM spans GROUP BY 1 HAVING bool_or(service = 'ledger')", SEARCH_LIMIT)
    yield 'a request id', request_id(1010, end)
    yield 'a rare key', search(f'{{ span.{rare} = "v3" }}', f'"span_attr:{rare}":=v3', having(rare, "text = 'v3'"), end, sql(
        f"SELECT trace_id FROM spans WHERE attributes['{rare}'] = 'v3' AND $time GROUP BY 1 LIMIT {SEARCH_LIMIT}", end, HOUR))
    counts = span_counts(f'{{ span.{rare} != nil }}', f'"span_attr:{rare}":*', having(rare), (f'span.{rare}', f'span_attr:{rare}', 'text'), end)
    yield 'spans by a rare key', counts._replace(asks=counts.asks | sql(
        f"""SELECT attributes['{rare}'] AS "group", to_unixtime(time) / 60 + 1 AS minute, count(*) AS value FROM spans
            WHERE attributes['{rare}'] IS NOT NULL AND $time GROUP BY 1, 2""", end, HOUR))
    yield 'a number in statements', search(
        f'{{ span.db.statement =~ ".*{number}.*" }}', f'"span_attr:db.statement":~"{number}"', having('db.statement', f"text LIKE '%{number}%'"), end,
        sql(f"SELECT DISTINCT trace_id FROM spans WHERE attributes['db.statement'] LIKE '%{number}%' AND $time LIMIT {SEARCH_LIMIT}", end, HOUR))
    yield 'statements of a service', search('{ resource.service.name = "ledger" && span.db.statement =~ ".*1234.*" }', f'{PEER_SERVICE} "span_attr:db.statement":~"1234"',
                                            having('db.statement', "service = 'ledger' AND text LIKE '%1234%'"), end)
    yield 'an exception message', search('{ event.exception.message =~ "deadlock on ab.*" }', '"event:event_attr:exception.message:0":~"^deadlock on ab"',
                                         having('exception.message', "text LIKE 'deadlock on ab%'"), end)
    yield 'spans by route', span_counts('{ kind = server }', 'kind:=2', having('http.route', 'kind = 2'), ('span.http.route', 'span_attr:http.route', 'text'), end)
    yield 'tag names', tag_names('{}', '*', 'true', end)
    yield 'tag names of a service', tag_names('{ resource.service.name = "ledger" }', PEER_SERVICE, "service = 'ledger'", end, "service_name = 'ledger'")
    yield 'tag names of servers', tag_names('{ kind = server }', 'kind:=2', 'kind = 2', end, "kind = 'server'")
    like = sql(f"SELECT * FROM spans WHERE attributes['url.path'] LIKE '%abcd%' AND $time LIMIT {SEARCH_LIMIT}", end, HOUR, ('span_id',))
    yield 'spans by a part of a path', question(like | logsql(f'"span_attr:url.path":~"abcd" | limit {SEARCH_LIMIT}', end),
                                                "SELECT span_id FROM " + having('url.path', "text LIKE '%abcd%'"), SEARCH_LIMIT)
    yield '100 request ids', tag_values('request.id', end, 100)
    yield '100 statements', tag_values('db.statement', end, 100)
    yield 'values of a common key', tag_values('http.route', end)
    yield 'values of a rare key', tag_values(rare, end)
    newest = sql('SELECT * FROM spans WHERE $time ORDER BY time DESC LIMIT 100', end, HOUR, ('trace_id', 'span_id', 'name'))
    yield 'the newest 100 spans', question(newest | logsql('{name!=""} | last 100 by (_time)', end), 'SELECT trace_id, span_id, name FROM spans ORDER BY began DESC LIMIT 100')


def long(end: int) -> Questions:
    yield from of_any_spans(end)
    yield 'a long trace by id', trace(2)
    yield 'a request id in a long trace', request_id(102, end)
    yield 'span names', tag_values('name', end)


def shape(batches: spans.Batches, questions: Callable[[int], Questions]) -> Shape:
    return Shape(HOUR, functools.partial(spans.writes, batches), functools.partial(oracle, batches), questions, '/v1/traces', signals.PROTOBUF,
                 Peer(VICTORIA_TRACES, '/insert/opentelemetry/v1/traces'))


SHAPES = {'wide': shape(spans.wide, wide), 'long': shape(spans.long, long)}
