"""The team `bank` sends a label with a million values, floods its logs and runs heavy SQL, all without a pause.

Its writes come from a shared agent, and each also has one row of the team `shop`.
"""
import collections
import concurrent.futures
import functools
import http.client
import itertools
import json
import os
import time
from collections.abc import Callable, Iterator
from urllib.parse import urlencode

import cramjam

from harness import remote_write
from harness.compare import runner, signals

VALUES, ROWS_PER_REQUEST, WRITERS, STATEMENTS = 1_000_000, 2000, 2, 8
# Stands for the current Unix seconds in prepared bodies.
PLACEHOLDER = 1_111_111_111
HEAVY = ("SELECT count(DISTINCT md5(line)) FROM (SELECT line FROM logs LIMIT 300000)",
         "SELECT labels['user'], count(*) FROM samples WHERE name = 'logins' GROUP BY 1 ORDER BY 2 LIMIT 10")


class Client:
    """One connection with one credential."""

    def __init__(self, url: str, token: str) -> None:
        self.connection, self.token = http.client.HTTPConnection(url.removeprefix('http://'), timeout=150), token

    def call(self, path: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> tuple[int, bytes]:
        self.connection.request('POST' if body else 'GET', path, body, {'Authorization': f'Bearer {self.token}', **(headers or {})})
        reply = self.connection.getresponse()
        return reply.status, reply.read()

    def expect(self, path: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> bytes:
        status, text = self.call(path, body, headers)
        if status >= 300:
            raise SystemExit(f'{path}: {status} {text[:300]!r}')
        return text


def sql(statement: str) -> str:
    return '/api/v1/sql?' + urlencode({'q': statement})


def one_series(labels: dict[str, str]) -> bytes:
    return bytes(remote_write.field(1, b''.join(map(remote_write.label, sorted(labels.items()))) + remote_write.samples([(PLACEHOLDER, 1)])))


SERIES = b''.join(one_series({'__name__': 'logins', 'namespace': 'bank', 'user': f'@@@-{row}'}) for row in range(ROWS_PER_REQUEST))
LINES = json.dumps({'streams': [
    {'stream': {'namespace': 'shop'}, 'values': [[f'{PLACEHOLDER}@@@@@@000', 'probe']]},
    {'stream': {'namespace': 'bank'}, 'values': [
        [f'{PLACEHOLDER}@@@@@@000', f'level=error msg="payment @@@@@@-{row} was declined, retrying at once" account={row * 7919}'] for row in range(ROWS_PER_REQUEST)]},
]}).encode()


def samples(number: int) -> tuple[str, bytes, dict[str, str]]:
    probe = one_series({'__name__': 'probe', 'namespace': 'shop', 'request': str(number)})
    message = SERIES.replace(b'@@@', b'%03d' % (number % (VALUES // ROWS_PER_REQUEST))) + probe
    message = message.replace(remote_write.varint(PLACEHOLDER * 1000), remote_write.varint(int(time.time() * 1000)))
    return '/api/v1/push', bytes(cramjam.snappy.compress_raw(message)), signals.SNAPPY


def lines(number: int) -> tuple[str, bytes, dict[str, str]]:
    return signals.LOKI_PUSH, LINES.replace(b'%d' % PLACEHOLDER, b'%d' % time.time()).replace(b'@@@@@@', b'%06d' % number), signals.JSON


def write(build: Callable[[int], tuple[str, bytes, dict[str, str]]], numbers: Iterator[int], client: Client) -> str:
    request = build(next(numbers))
    for _ in range(runner.RETRIES_MAX):
        if client.call(*request)[0] not in (429, 503):
            break
        time.sleep(0.5)
    return f'requests with {build.__name__}'


def ask(statement: str, client: Client) -> str:
    return f'heavy statements with status {client.call(sql(statement))[0]}'


def run(url: str, seconds: float) -> collections.Counter[str]:
    """Counts what it has done. Run it in a process of its own, which gets a low priority: real senders are on other machines."""
    os.nice(10)
    end = time.monotonic() + seconds

    def repeat(token: str, action: Callable[[Client], str]) -> list[str]:
        client, done = Client(url, token), []
        while time.monotonic() < end:
            done.append(action(client))
        return done

    actions = [('agent', functools.partial(write, build, itertools.count())) for build in (samples, lines)] * WRITERS
    actions += [('bank', functools.partial(ask, statement)) for statement in HEAVY] * (STATEMENTS // len(HEAVY))
    with concurrent.futures.ThreadPoolExecutor(len(actions)) as pool:
        return collections.Counter(itertools.chain.from_iterable(pool.map(lambda pair: repeat(*pair), actions)))
