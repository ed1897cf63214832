"""Runs Sextant, PostgreSQL and DuckDB on loopback, and statements in them."""
import contextlib
import functools
import os
import signal
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import adbc_driver_flightsql.dbapi as flight
import duckdb
import psycopg
import pyarrow

from harness import launch
from harness.sql_oracle.rows import TABLES, Row

Run = Callable[[str], Sequence[Sequence[Any]]]

ERRORS = (OSError, psycopg.Error, duckdb.Error, flight.Error, pyarrow.ArrowException)
TYPES = {'time': 'timestamptz', 'text': 'text', 'float': 'float8', 'count': 'int8', 'json': 'json', 'map': 'json'}


class Role(NamedTuple):
    url: str
    flight: str
    postgres: str
    log: Path

    def counter(self, name: str) -> float:
        with urllib.request.urlopen(f'{self.url}/metrics', timeout=120) as reply:
            return sum(float(line.split()[-1]) for line in reply.read().decode().splitlines() if line.startswith(name))


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + launch.START_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(*ERRORS):
            if is_done():
                return
        time.sleep(0.1)
    raise SystemExit(f'timed out while waiting for {what}')


def spawn(stack: contextlib.ExitStack, command: list[str], log: Path, stop: signal.Signals) -> subprocess.Popen[bytes]:
    # Inherited settings could name a real object store.
    env = {name: value for name, value in os.environ.items() if not name.startswith('SEXTANT_')}
    with log.open('w') as out:
        process = stack.enter_context(subprocess.Popen(command, env=env, stdout=out, stderr=out))
    stack.callback(process.send_signal, stop)
    return process


def cluster(stack: contextlib.ExitStack, binary: Path, directory: Path, settings: Sequence[str]) -> list[Role]:
    """An ingester, a distributor, a querier that works alone, and one that distributes every statement."""
    commands = [['ingester'], ['distributor'], ['querier'], ['querier', '--querier.distribute-samples=0']]
    addresses, started = launch.free_addresses(4 * len(commands)), []
    for number, command in enumerate(commands):
        peer, http, grpc, postgres = addresses[4 * number:4 * number + 4]
        flags = [f'--data-dir={directory}/{number}', f'--object-store=file://{directory}/objects', f'--cluster.peers={addresses[0]}',
                 f'--cluster.listen={peer}', f'--cluster.node-name=node-{number}', '--cluster.replication=1', '--ingester.shards=2',
                 f'--http.listen={http}', f'--grpc.listen={grpc}', f'--postgres.listen={postgres}', '--otlp.http.listen=off',
                 '--otlp.grpc.listen=off', '--agent.host-metrics=false', '--memory-limit=2GiB', '--log.level=warn']
        role = Role(f'http://{http}', grpc, postgres, directory / f'{number}.log')
        started.append((role, spawn(stack, [str(binary.absolute()), *command, *flags, *settings], role.log, signal.SIGKILL)))
    for role, process in started:
        try:
            launch.wait_until_ready(process, role.url)
        except SystemExit as error:
            raise SystemExit(f'{error}\n{role.log.read_text()}') from None
    return [role for role, _ in started]


def rows_of(table: Any) -> list[tuple[Any, ...]]:
    return list(zip(*(column.to_pylist() for column in table.columns), strict=True))


def over_http(url: str, sql: str) -> list[tuple[Any, ...]]:
    return rows_of(table_over_http(url, sql))


def table_over_http(url: str, sql: str) -> Any:
    request = urllib.request.Request(f'{url}/api/v1/sql?format=arrow', sql.encode(), {'Content-Type': 'text/plain'})
    try:
        with urllib.request.urlopen(request, timeout=300) as reply:
            return pyarrow.ipc.open_stream(reply.read()).read_all()
    except urllib.error.HTTPError as error:
        raise OSError(error.read().decode()) from None


def connect(address: str, database: str) -> psycopg.Connection[Any]:
    return psycopg.connect(f'postgresql://oracle@{address}/{database}?gssencmode=disable', autocommit=True, prepare_threshold=None)


def protocols(stack: contextlib.ExitStack, querier: Role) -> list[tuple[str, Run]]:
    session = stack.enter_context(connect(querier.postgres, 'anonymous'))
    client = stack.enter_context(flight.connect(f'grpc://{querier.flight}', autocommit=True))

    def over_flight(sql: str) -> list[tuple[Any, ...]]:
        with client.cursor() as cursor:
            cursor.execute(sql)
            return rows_of(cursor.fetch_arrow_table())

    return [('HTTP', functools.partial(over_http, querier.url)), ('Flight', over_flight),
            ("PostgreSQL's protocol", lambda sql: session.execute(sql).fetchall())]


def load(connection: Any, tables: dict[str, list[Row]], json: str, placeholder: str) -> None:
    connection.execute("SET TimeZone = 'UTC'")
    for table, columns in TABLES.items():
        definitions = ', '.join(f'{name} {TYPES[kind].replace("json", json)}' for name, kind in columns.items())
        connection.execute(f'CREATE TABLE {table} ({definitions})')
        values = ', '.join([f'({", ".join([placeholder] * len(columns))})'] * len(tables[table]))
        connection.execute(f'INSERT INTO {table} VALUES {values}', [value for row in tables[table] for value in row.values()])


def postgresql(stack: contextlib.ExitStack, directory: Path, tables: dict[str, list[Row]]) -> Run:
    data, (address,) = str(directory / 'postgresql'), launch.free_addresses(1)
    subprocess.run(['initdb', '--no-sync', '--locale=C', '--encoding=UTF8', '--auth=trust', '--username=oracle', data], check=True, stdout=subprocess.DEVNULL)
    host, port = address.split(':')
    spawn(stack, ['postgres', '-D', data, '-h', host, '-p', port, '-k', '', '-F', '--jit=off'], directory / 'postgresql.log', signal.SIGINT)
    wait_for('PostgreSQL', lambda: stack.enter_context(connect(address, 'postgres')))
    session = stack.enter_context(connect(address, 'postgres'))
    load(session, tables, 'jsonb', '%s')
    return lambda sql: session.execute(sql).fetchall()


def duck(stack: contextlib.ExitStack, tables: dict[str, list[Row]]) -> Run:
    session = stack.enter_context(duckdb.connect(config={'threads': 1, 'autoinstall_known_extensions': False}))
    session.execute("SET integer_division = true; SET default_null_order = 'nulls_last_on_asc_first_on_desc'")
    load(session, tables, 'json', '?')
    return lambda sql: rows_of(session.sql(sql).to_arrow_table())
