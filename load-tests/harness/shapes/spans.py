"""The spans of each shape of traces, as columns from which both the requests and the oracle's tables are made."""
from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from harness.shapes.columns import (
    WORDS,
    Column,
    Dice,
    Numbers,
    attribute,
    attributes,
    field,
    fixed,
    hashes,
    hexes,
    join,
    only,
    pick,
    runs,
    text,
    varints,
    whole,
)
from harness.shapes.model import Write

# Each call to the shop has these ten spans: their roles, their parents, and which of its three services they are in.
SERVER, CLIENT, INTERNAL, DATABASE = range(4)
ROLES = np.array([SERVER, CLIENT, SERVER, DATABASE, DATABASE, INTERNAL, CLIENT, SERVER, DATABASE, INTERNAL])
PARENTS, HOPS = np.array([0, 0, 1, 2, 2, 2, 2, 6, 7, 7]), np.array([0, 0, 1, 1, 1, 1, 1, 2, 2, 2])
# OTLP's kind for each role.
KINDS = np.array([2, 3, 1, 3])
SERVICES, PODS, REQUEST_CALLS = len(WORDS), 4 * len(WORDS), 200
TRACE_SALT, SPAN_SALT, REQUEST_SALT = 7, 8, 12
# One statement in 2,000 ends with this number.
RARE_LITERAL = '1234567'


class Spans(NamedTuple):
    """Ids follow from the numbers. A root is its own parent."""
    number: Numbers
    trace: Numbers
    parent: Numbers
    role: Numbers
    pod: Numbers
    began: Numbers
    duration: Numbers
    failed: Numbers


class Attribute(NamedTuple):
    # The spans that have it. The key and the value are constants, or columns of those spans.
    mask: Numbers
    key: Column
    value: Column


class Batch(NamedTuple):
    spans: Spans
    name: Column
    attributes: list[Attribute]
    # Of an event that each failed span has.
    exception: dict[str, Column]

    def encoded(self, resources: Column) -> bytes:
        number, trace, parent, role, pod, began, duration, failed = self.spans
        parts = [only(mask, attribute(9, key, pa.array([value] * mask.sum()) if isinstance(value, str) else value)) for mask, key, value in self.attributes]
        if self.exception:
            parts.append(only(failed, field(11, b'\x09', fixed(began[failed]), field(2, 'exception'), attributes(3, self.exception))))
        spans = field(2, field(1, fixed(hashes(trace, TRACE_SALT, 16))), field(2, fixed(hashes(number, SPAN_SALT, 8))),
                      only(parent != number, field(4, fixed(hashes(parent[parent != number], SPAN_SALT, 8)))), field(5, self.name), b'\x30', varints(KINDS[role]),
                      b'\x39', fixed(began), b'\x41', fixed(began + duration), *parts, pick([b'\x7a\x00', b'\x7a\x02\x18\x02'], failed.astype(int)))
        senders, lengths = np.unique(pod, return_counts=True)
        scope = field(2, field(1, field(1, 'io.opentelemetry.agent')), runs(spans.take(np.argsort(pod, kind='stable')), lengths))
        return whole(field(1, resources.take(senders), scope))

    def span_table(self) -> Column:
        spans = self.spans
        return pa.table({**spans._asdict(), 'trace_id': text(hexes(spans.trace, TRACE_SALT, 16)), 'span_id': text(hexes(spans.number, SPAN_SALT, 8)),
                         'service': text(pick(WORDS, spans.pod % SERVICES)), 'name': text(self.name), 'kind': KINDS[spans.role]})

    def attribute_table(self) -> Column:
        def table(scope: str, mask: Numbers, key: Column, value: Column) -> Column:
            nothing = pa.array([''] * mask.sum())
            return pa.table({'number': self.spans.number[mask], 'scope': text(join(nothing, scope)), 'key': text(join(nothing, key)), 'text': text(join(nothing, value))})

        return pa.concat_tables([*(table('span', *one) for one in self.attributes), *(table('event', self.spans.failed, *pair) for pair in self.exception.items())])


Batches = Callable[[int, int, float], Iterator[Batch]]


def writes(batches: Batches, start: int, end: int, scale: float) -> Iterator[Write]:
    rng, n = Dice(), np.arange(PODS)
    service = pick(WORDS, n % SERVICES)
    resources = field(1, attributes(1, {
        'service.name': service, 'service.version': join('1.', n % 7), 'service.instance.id': hexes(n, 6, 16), 'k8s.cluster.name': 'prod-eu',
        'k8s.namespace.name': join('team-', n % SERVICES % 10), 'k8s.deployment.name': service, 'k8s.pod.name': join(service, '-', hexes(n, 2, 5)),
        'k8s.pod.uid': hexes(n, 3, 16), 'k8s.node.name': join('node-', n % 23), 'container.id': hexes(n, 4, 32), 'host.arch': 'amd64', 'os.type': 'linux',
        'process.runtime.name': 'OpenJDK Runtime Environment', 'telemetry.sdk.language': 'java',
        'process.command_line': runs(join('-Dshop.', rng.words(PODS * 20), '.', rng.words(PODS * 20), '=true'), np.full(PODS, 20), b' ')}))
    return (({}, batch.encoded(resources)) for batch in batches(start, end, scale))


def calls(rng: Dice, start: int, end: int, count: int, long_traces: int = 0) -> Iterator[Spans]:
    """With long traces, every second call belongs to one of them."""
    count = -(-count // REQUEST_CALLS) * REQUEST_CALLS
    for first in range(0, count, REQUEST_CALLS):
        call, place = np.indices((REQUEST_CALLS, 10)).reshape(2, -1)
        pod = (rng.skewed(SERVICES, (REQUEST_CALLS, 3), 2) + SERVICES * rng.integers(4, size=(REQUEST_CALLS, 3)))[call, HOPS[place]]
        call = call + first
        trace = np.where(call % 2, call, call % (2 * long_traces)) if long_traces else call
        began = start * 10**9 + call * ((end - start - 10) * 10**9 // count) + place * 10**6 + rng.integers(1, 10**6, len(call))
        duration = (rng.lognormal(15, 1, len(call)) / (1 + place) * 5).astype(np.int64)
        yield Spans(call * 10 + place, trace, np.where(place, call * 10 + PARENTS[place], trace * 10), ROLES[place], pod, began, duration, rng.random(len(call)) < 0.02)


def of_spans(mask: Numbers, pairs: dict[str, Column]) -> list[Attribute]:
    return [Attribute(mask, key, value) for key, value in pairs.items()]


def wide(start: int, end: int, scale: float) -> Iterator[Batch]:
    rng = Dice()
    widths = rng.integers(5, 40, 2000)
    columns = runs(join('t1_0.', rng.words(int(widths.sum())), '_', rng.words(int(widths.sum()))), widths, b',')
    selects = join('select ', columns, ' from ', rng.words(2000), 's t1_0 where t1_0.id in (')
    frames = join('\n\tat org.example.', rng.words(20_000), '.', rng.words(20_000), '.Service.', rng.words(20_000), '(Service.java:', rng.integers(900, size=20_000), ')')
    stacks = runs(frames, np.full(250, 80))
    for spans in calls(rng, start, end, round(40_000 * scale)):
        number, role, failed, count, service = spans.number, spans.role, spans.failed, len(spans.number), pick(WORDS, spans.pod % SERVICES)
        route = join('/api/', service, '/', pick(WORDS, rng.skewed(30, count)))
        server, client, database = (np.flatnonzero(role == one) for one in (SERVER, CLIENT, DATABASE))
        literals = np.minimum(1 + rng.lognormal(1.5, 1.8, len(database)), 900).astype(int)
        ending = pick([')', f',{RARE_LITERAL})'], (rng.random(len(database)) < 1 / 2000).astype(int))
        message = join(pick(['timed out for ', 'no such order ', 'deadlock on '], rng.skewed(3, failed.sum(), 4)), hexes(number[failed], 9, 8))
        own = of_spans(role >= 0, {'thread.id': rng.integers(200, size=count), 'thread.name': join('executor-', rng.integers(200, size=count))})
        own += [Attribute(role >= 0, join('app.', service, '.', pick(WORDS, rng.skewed(15, count) + 10 * slot), f'_{slot}'),
                          join('v', rng.integers(10 ** (1 + 2 * slot), size=count))) for slot in range(4)]
        own += of_spans(role == SERVER, {
            'http.request.method': 'GET', 'http.route': route.take(server), 'url.path': join(route.take(server), '/', hexes(number[server], 10, 8)),
            'url.query': join('page=', rng.skewed(50, len(server)), '&cursor=', hexes(number[server], 11, 16)), 'request.id': hexes(number[server], REQUEST_SALT, 16),
            'user.id': join('u', rng.skewed(50_000, len(server))), 'session.id': hexes(number[server] // 70, 13, 16),
            'client.port': rng.integers(32768, 61000, len(server)), 'http.response.status_code': np.where(failed[server], 500, 200),
            'user_agent.original': join('Mozilla/5.0 (X11; Linux x86_64) Browser/', rng.skewed(300, len(server)))})
        own += of_spans(role == CLIENT, {'http.request.method': 'POST', 'url.full': join('http://shop', route.take(client), '/', hexes(number[client], 10, 16))})
        own += of_spans(role == DATABASE, {'db.system': 'postgresql', 'db.statement': join(
            selects.take(rng.skewed(2000, len(database))), runs(rng.integers(10**8, 10**9, literals.sum()), literals, b','), ending)})
        exception = {'exception.type': 'ShopException', 'exception.message': message, 'exception.stacktrace': join(message, stacks.take(rng.skewed(250, failed.sum())))}
        yield Batch(spans, join(pick(['GET ', 'POST ', 'render ', 'SELECT '], role), route), own, exception)


def long(start: int, end: int, scale: float) -> Iterator[Batch]:
    rng = Dice()
    for spans in calls(rng, start, end, round(20_000 * scale), long_traces=4):
        number, role = spans.number, spans.role
        name = join(pick(['GET /', 'POST /', 'render ', 'SELECT '], role), pick(WORDS, spans.pod % SERVICES))
        own = {'request.id': hexes(number // 10, REQUEST_SALT, 16), 'component': pick(['http', 'http', 'view', 'db'], role), 'thread.id': rng.integers(200, size=len(number))}
        yield Batch(spans, pc.if_else(number % 100 == 5, join(name, '/', number), name), of_spans(role >= 0, own), {})
