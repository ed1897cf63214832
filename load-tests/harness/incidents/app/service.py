"""The shop's Python services, `orders` and `stock`. They use the OpenTelemetry SDK if it has an endpoint."""
import json
import logging
import os
import random
import sys
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import rules
from opentelemetry import propagate, trace
from opentelemetry.trace import SpanKind, StatusCode

ROLE = sys.argv[1]
STEADY_FAILURES = 0.02
JITTER_SECONDS = 0.015
tracer = trace.get_tracer(ROLE)
idle: list[Any] = []

if ROLE == 'stock':
    import psycopg
    import redis
    cache = redis.Redis.from_url('redis://cache?socket_timeout=2&protocol=2')


def query(name: str, text: str, value: object) -> Any:
    attributes = {'db.system.name': 'postgresql', 'db.query.text': text, 'server.address': 'db'}
    with tracer.start_as_current_span(name, kind=SpanKind.CLIENT, attributes=attributes):
        try:
            connection = idle.pop()
        except IndexError:
            connection = psycopg.connect('host=db user=shop dbname=postgres connect_timeout=2 tcp_user_timeout=2000', autocommit=True)
        try:
            return connection.execute(text, [value]).fetchall()[0][0]
        finally:
            if not connection.closed:
                idle.append(connection)


def stock(item: str) -> Any:
    title = query('SELECT items', 'SELECT title FROM items WHERE md5(id::text) = md5(%s)', item)
    query('INSERT reservations', 'INSERT INTO reservations (item) VALUES (%s) RETURNING id', item)
    with tracer.start_as_current_span('INCRBY', kind=SpanKind.CLIENT, attributes={'db.system.name': 'redis', 'server.address': 'cache'}):
        cache.incr(f'reserved:{item}')
    return title


def get(service: str, item: str, timeout: float) -> Any:
    url = f'{os.environ[service.upper() + "_URL"]}/{service}/{item}'
    attributes = {'http.request.method': 'GET', 'url.full': url, 'server.address': service}
    with tracer.start_as_current_span('GET', kind=SpanKind.CLIENT, attributes=attributes):
        headers: dict[str, str] = {}
        propagate.inject(headers)
        with urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=timeout) as response:
            return json.load(response)


def orders(item: str) -> Any:
    # Only a noisy shop has reviews.
    if 'REVIEWS_URL' in os.environ:
        try:
            get('reviews', item, timeout=1)
        except OSError as error:
            log.error('no reviews for item %s: %s', item, error)
        time.sleep(random.expovariate(1 / JITTER_SECONDS))
        if random.random() < STEADY_FAILURES:
            raise LookupError('the basket has expired')
    return get('stock', item, timeout=3)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = (200, b'ok') if self.path == '/healthz' else self.serve()
        self.send_response_only(status)
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def serve(self) -> tuple[int, bytes]:
        route, item = f'/{ROLE}/{{id}}', self.path.rpartition('/')[2]
        with tracer.start_as_current_span(f'GET {route}', propagate.extract(self.headers), SpanKind.SERVER) as span:
            try:
                title = stock(item) if ROLE == 'stock' else orders(item)
                rules.validate(title)
                status, body = 200, json.dumps(title).encode()
                log.info('reserved item %s', item)
            except Exception as error:
                log.exception('cannot reserve item %s', item)
                span.record_exception(error)
                span.set_status(StatusCode.ERROR)
                status, body = 500, b'internal error'
            # Healthy programs log errors too.
            if item == '13':
                log.error('no thumbnail for item %s, using the default', item)
            span.set_attributes({'http.request.method': 'GET', 'http.route': route, 'http.response.status_code': status})
            return status, body


if 'OTEL_EXPORTER_OTLP_ENDPOINT' in os.environ:
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    trace.set_tracer_provider(provider)

logging.basicConfig(level=logging.INFO, format='%(asctime)s %(levelname)s %(message)s')
log = logging.getLogger(ROLE)
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(('', 8080), Handler).serve_forever(poll_interval=60)
