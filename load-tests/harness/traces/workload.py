"""The seeded traces of a web shop."""
from __future__ import annotations

import dataclasses
import random
from collections.abc import Iterator
from typing import NamedTuple

MS, SECOND = 10**6, 10**9
WINDOW_SECONDS = 3600
INTERNAL, SERVER, CLIENT, PRODUCER, CONSUMER = range(1, 6)

# 'service/operation': its steps, each 'what[*most repeats][?percent of calls]'. An operation in lower case reads a topic.
CALLS = {
    'gateway/GET /': 'auth/Verify?60 recommend/List ads/Get?70 cart/Get?50 code:render',
    'gateway/GET /products/{id}': 'auth/Verify?60 catalog/Get pricing/Quote reviews/List?80 recommend/List?40 code:render',
    'gateway/GET /search': 'auth/Verify?40 search/Query ads/Get?50 code:render',
    'gateway/POST /cart/{id}': 'auth/Verify cart/Add',
    'gateway/POST /checkout': 'auth/Verify checkout/Place code:render',
    'gateway/GET /orders/{id}': 'auth/Verify orders/Get shipping/Track?60',
    'gateway/GET /healthz': '',
    'auth/Verify': 'redis:session users/Get?20',
    'users/Get': 'SELECT:users',
    'recommend/List': 'redis:features code:rank catalog/Get*5',
    'ads/Get': 'redis:campaign http:bids?30',
    'cart/Get': 'redis:cart',
    'cart/Add': 'redis:cart*2 stock/Check catalog/Get',
    'catalog/Get': 'redis:product SELECT:products?35',
    'pricing/Quote': 'SELECT:prices code:discount currency/Convert?40',
    'currency/Convert': 'http:rates?3',
    'reviews/List': 'SELECT:reviews SELECT:authors*12?25',
    'search/Query': 'code:parse http:index catalog/Get*8?60',
    'stock/Check': 'SELECT:stock',
    'stock/Reserve': 'SELECT:stock UPDATE:stock',
    'checkout/Place': 'cart/Get pricing/Quote*4 stock/Reserve*4 payment/Charge orders/Create send:email/placed send:ledger/paid',
    'payment/Charge': 'fraud/Score http:cards INSERT:payments',
    'fraud/Score': 'redis:velocity*3 code:score',
    'orders/Create': 'INSERT:orders INSERT:order_lines*6',
    'orders/Get': 'SELECT:orders SELECT:order_lines',
    'shipping/Track': 'SELECT:parcels http:carrier',
    'email/placed': 'users/Get code:template http:mail',
    'ledger/paid': 'INSERT:entries*2',
}
ROOT_WEIGHTS = [15, 35, 15, 12, 5, 8, 10]
# Language, SDK version, and the resolution of its clock in ns.
RUNTIMES = [('go', '1.34.0', 1), ('java', '1.47.0', 1), ('nodejs', '1.30.1', 1000), ('python', '1.30.0', 1)]
AGENTS = [f'Mozilla/5.0 ({system}) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/{version}.0.0.0 Safari/537.36'
          for version in range(135, 120, -1) for system in ('Windows NT 10.0; Win64; x64', 'Linux; Android 14', 'X11; Linux x86_64')]
STATEMENTS = {'SELECT': 'SELECT id, owner_id, state, payload, updated_at FROM {} WHERE {} = $1 ORDER BY updated_at DESC LIMIT $2',
              'UPDATE': 'UPDATE {} SET state = $1, updated_at = now() WHERE {} = $2',
              'INSERT': 'INSERT INTO {} ({}, state, payload) VALUES ($1, $2, $3) RETURNING id'}

Value = str | int | float | tuple[str, ...]
Attributes = dict[str, Value]


class User(NamedTuple):
    id: str
    session: str
    address: str
    agent: str
    shop: str


class Pod(NamedTuple):
    name: str
    service: str
    address: str
    tick: int
    export_phase: int
    resource: Attributes


@dataclasses.dataclass(slots=True, eq=False)
class Span:
    trace_id: bytes
    id: bytes
    parent: Span | None
    pod: Pod
    kind: int
    scope: str
    name: str
    start: int
    attributes: Attributes
    end: int = 0
    error: str = ''
    events: list[tuple[int, str, Attributes]] = dataclasses.field(default_factory=list)
    link: Span | None = None


def parse_step(step: str) -> tuple[str, str, int, float]:
    """Returns the kind of step, its target, its most repeats and its probability."""
    step, _, percent = step.partition('?')
    step, _, repeats = step.partition('*')
    what, _, target = step.rpartition(':')
    return what, target, int(repeats or 1), int(percent or 100) / 100


class Shop:
    """Generates traces. The output depends on the order of draws from `rng`."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.steps = {call: [parse_step(step) for step in steps.split()] for call, steps in CALLS.items()}
        services = dict.fromkeys(call.split('/')[0] for call in CALLS)
        self.pods = {service: self.deploy(number, service) for number, service in enumerate(services)}
        self.users = [User(f'u-{self.hex(4)}', self.hex(16), f'100.{64 + self.below(64)}.{self.below(256)}.{self.below(256)}',
                           AGENTS[self.skewed(len(AGENTS))], f'shop-{self.skewed(200)}') for _ in range(20000)]

    def below(self, n: int) -> int:
        return int(self.rng.random() * n)

    def skewed(self, n: int) -> int:
        return int(self.rng.random() ** 3 * n)

    def hex(self, size: int) -> str:
        return self.rng.randbytes(size).hex()

    def uuid(self) -> str:
        return '-'.join(self.hex(size) for size in (4, 2, 2, 2, 6))

    def latency(self, median_ms: float) -> int:
        return int(median_ms * MS * self.rng.lognormvariate(0, 0.6) * (40 if self.rng.random() < 0.004 else 1))

    def deploy(self, number: int, service: str) -> list[Pod]:
        language, sdk, tick = RUNTIMES[number % 4]
        replica_set, pods = self.hex(5), []
        for _ in range(3 + self.below(7)):
            name, node = f'{service}-{replica_set}-{self.hex(3)[:5]}', self.below(24)
            pods.append(Pod(name, service, f'10.8.{node}.{self.below(250)}', tick, self.below(5 * SECOND), {
                'service.name': service, 'service.version': f'2.{number}.{self.below(2)}', 'service.instance.id': self.uuid(),
                'deployment.environment.name': 'production', 'k8s.cluster.name': 'shop-eu', 'k8s.namespace.name': f'team-{number % 5}',
                'k8s.deployment.name': service, 'k8s.pod.name': name, 'k8s.node.name': f'node-{node}', 'container.id': self.hex(32),
                'cloud.region': 'eu-west-1', 'cloud.availability_zone': 'eu-west-1' + 'abc'[node % 3], 'host.arch': 'amd64',
                'process.pid': 1 + self.below(40), 'telemetry.sdk.name': 'opentelemetry', 'telemetry.sdk.language': language,
                'telemetry.sdk.version': sdk}))
        return pods

    def traces(self, count: int, start: int) -> Iterator[list[Span]]:
        """Yields lists of spans, root first, in order of time, until there are `count` spans."""
        made, roots = 0, list(CALLS)[:len(ROOT_WEIGHTS)]
        while made < count:
            self.spans: list[Span] = []
            self.trace_id, self.user = self.rng.randbytes(16), self.users[self.skewed(len(self.users))]
            at = start + (WINDOW_SECONDS - 60) * SECOND * made // count + self.below(3 * MS)
            self.serve(self.rng.choices(roots, ROOT_WEIGHTS)[0], None, at)
            made += len(self.spans)
            yield self.spans

    def open(self, parent: Span | None, pod: Pod, at: int, kind: int, scope: str, name: str, attributes: Attributes) -> Span:
        span = Span(self.trace_id, self.rng.randbytes(8), parent, pod, kind, scope, name, at - at % pod.tick, attributes)
        attributes['app.shop.id'] = self.user.shop
        if pod.resource['telemetry.sdk.language'] == 'java':
            thread = parent.attributes['thread.id'] if parent and parent.pod is pod else 20 + self.below(32)
            attributes.update({'thread.id': thread, 'thread.name': f'worker-{thread}'})
        self.spans.append(span)
        return span

    def close(self, span: Span, at: int, error: str) -> Span:
        span.end, span.error = at - at % span.pod.tick, error
        if error:
            span.attributes['error.type'] = error
        if span.scope == 'http':
            span.attributes['http.response.status_code'] = 503 if error else 404 if self.rng.random() < 0.02 else 200
        elif span.scope == 'grpc':
            span.attributes['rpc.grpc.status_code'] = 14 if error else 0
        return span

    def serve(self, call: str, parent: Span | None, at: int) -> Span:
        service, operation = call.split('/', 1)
        pod = self.rng.choice(self.pods[service])
        span = self.open(parent, pod, at, *self.describe_entry(service, operation, parent))
        if span.kind == CONSUMER:
            span.link = parent
        elif service == 'cart':
            span.events.append((span.start + self.latency(0.02), 'message', {'rpc.message.type': 'RECEIVED', 'rpc.message.id': 1}))
        for what, target, repeats, chance in self.steps[call]:
            for _ in range(1 + self.below(repeats) if self.rng.random() < chance else 0):
                child = self.step(span, at + self.latency(0.08), what, target)
                at = child.end
                if child.error and self.rng.random() < 0.7:
                    return self.close(span, at + self.latency(0.1), child.error)
        return self.close(span, at + self.latency(0.2), '')

    def describe_entry(self, service: str, operation: str, parent: Span | None) -> tuple[int, str, str, Attributes]:
        user, session, address, agent, _ = self.user
        if parent is None:
            method, route = operation.split()
            return SERVER, 'http', operation, {
                'http.request.method': method, 'http.route': route, 'url.path': route.format(id=self.skewed(50000)), 'url.scheme': 'https',
                'server.address': 'shop.example', 'server.port': 443, 'network.protocol.version': '2', 'client.address': address,
                'client.port': 32768 + self.below(28000), 'user_agent.original': agent, 'user.id': user, 'session.id': session,
                'http.request.header.x-request-id': (self.uuid(),), 'http.response.body.size': self.latency(0.009)}
        if operation.islower():
            message = {key: value for key, value in parent.attributes.items() if key.startswith('messaging.')}
            return CONSUMER, 'kafka', f'process {operation}', {**message, 'messaging.consumer.group.name': service}
        attributes: Attributes = {**rpc_attributes(service, operation), 'network.peer.address': parent.pod.address,
                                  'network.peer.port': 32768 + parent.pod.export_phase % 28000 + self.below(4)}
        if service in ('auth', 'cart', 'checkout', 'orders', 'payment'):
            attributes['user.id'] = user
        if service in ('catalog', 'pricing', 'reviews', 'stock'):
            attributes['app.product.id'] = self.skewed(50000)
        if service in ('pricing', 'payment'):
            attributes['app.amount'] = self.latency(0.004) / 100
        return SERVER, 'grpc', parent.name, attributes

    def step(self, parent: Span, at: int, what: str, target: str) -> Span:
        if not what:
            span = self.open(parent, parent.pod, at, CLIENT, 'grpc', f'shop.{target}', rpc_attributes(*target.split('/')))
            callee = self.serve(target, span, at + self.latency(0.3))
            span.attributes['network.peer.address'] = callee.pod.address
            return self.close(span, callee.end + self.latency(0.3), callee.error)
        median_ms, kind, scope, name, attributes = self.describe_leaf(parent, what, target)
        span = self.open(parent, parent.pod, at, kind, scope, name, attributes)
        at, error = at + self.latency(median_ms), ''
        if self.rng.random() < (0.02 if what == 'http' else 0.003):
            error = self.rng.choice(('Timeout', 'ConnectionReset', 'PoolExhausted'))
            stack = ''.join(f'\n\tat shop.{parent.pod.service}.Layer{n}.{what}(Layer{n}:{n * 37 + len(target)})' for n in range(18))
            span.events.append((at, 'exception', {'exception.type': error, 'exception.stacktrace': error + stack,
                                                  'exception.message': f'{target}: gave up after {(at - span.start) // 1000} us'}))
        elif what == 'send':
            self.serve(target, span, at + self.latency(30))
        return self.close(span, at, error)

    def describe_leaf(self, parent: Span, what: str, target: str) -> tuple[float, int, str, str, Attributes]:
        service = parent.pod.service
        if what == 'code':
            return 1.5, INTERNAL, 'manual', target, {
                'code.function.name': f'{service}.{target}', 'code.file.path': f'src/{service}/{target}', 'app.items': self.skewed(60)}
        if what == 'redis':
            key = parent.attributes.get('app.product.id', self.user.id)
            return 0.4, CLIENT, 'redis', 'GET', {
                'db.system.name': 'redis', 'db.operation.name': 'GET', 'db.namespace': '0', 'db.query.text': f'GET {target}:{key}',
                'server.address': f'{service}-cache.svc', 'server.port': 6379, 'app.cache.hit': self.rng.random() < 0.8}
        if what == 'http':
            return 45, CLIENT, 'http', 'POST', {
                'http.request.method': 'POST', 'url.full': f'https://{target}.example/v2/requests?key={self.hex(8)}', 'server.port': 443,
                'server.address': f'{target}.example', 'network.protocol.version': '1.1', 'http.response.body.size': self.latency(0.001)}
        if what == 'send':
            topic = target.split('/')[1]
            return 3, PRODUCER, 'kafka', f'send {topic}', {
                'messaging.system': 'kafka', 'messaging.destination.name': topic, 'messaging.message.id': self.uuid(),
                'messaging.destination.partition.id': str(self.below(12)), 'messaging.message.body.size': self.latency(0.0008)}
        return 3, CLIENT, 'sql', f'{what} {target}', {
            'db.system.name': 'postgresql', 'db.operation.name': what, 'db.namespace': service, 'db.collection.name': target,
            'db.query.text': STATEMENTS[what].format(target, ('id', 'owner_id', 'shop_id', 'reference')[self.skewed(4)]),
            'db.response.returned_rows': self.skewed(50), 'server.address': f'{service}-db.svc', 'server.port': 5432}


def rpc_attributes(service: str, method: str) -> Attributes:
    return {'rpc.system': 'grpc', 'rpc.service': f'shop.{service}', 'rpc.method': method, 'server.address': f'{service}.svc',
            'server.port': 8080, 'network.transport': 'tcp'}
