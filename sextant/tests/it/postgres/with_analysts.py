"""Reads the samples of postgres.rs with DuckDB, ADBC and ConnectorX, which all use COPY, and with SQLAlchemy 1.4."""
import importlib.util
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import adbc_driver_postgresql.dbapi as adbc
import connectorx
import duckdb
import sqlalchemy

URL = f'postgresql://tester@{sys.argv[1]}/anonymous'
QUERY = "SELECT time, pod, value, nullif(pod, 'b') AS absent FROM samples WHERE value > 118"
ROW = {'time': datetime(2026, 1, 1, 0, 14, 45, tzinfo=UTC), 'pod': 'b', 'value': 118.5, 'absent': None}


def expect(found: Any, expected: Any) -> None:
    assert found == expected, f'{found} is not {expected}'


def with_duckdb() -> None:
    package = importlib.util.find_spec('duckdb_extension_postgres_scanner')
    assert package and package.submodule_search_locations
    extension = next(Path(package.submodule_search_locations[0]).rglob('*.duckdb_extension'))
    session = duckdb.connect(config={'autoinstall_known_extensions': False})
    # DuckDB verifies its makers' signature on the extension.
    session.execute(f"LOAD '{extension}'; ATTACH '{URL}' AS sextant (TYPE postgres); USE sextant")
    expect(session.sql(QUERY).to_arrow_table().to_pylist(), [ROW])
    expect(session.sql('SELECT count(*) FROM samples').fetchall(), [(240,)])
    expect(len(session.sql("SELECT * FROM samples WHERE pod = 'a' AND time < '2026-01-01 00:01:00+00'").fetchall()), 8)
    expect(session.sql("FROM postgres_query('sextant', 'SELECT max(value) FROM samples')").fetchall(), [(118.5,)])


def with_adbc() -> None:
    with adbc.connect(URL) as session, session.cursor() as cursor:
        cursor.execute(QUERY)
        expect(cursor.fetch_arrow_table().to_pylist(), [ROW])
        cursor.execute('SELECT * FROM samples')
        expect(cursor.fetch_arrow_table().num_rows, 240)
        expect(str(session.adbc_get_table_schema('samples').field('value').type), 'double')


def with_connectorx() -> None:
    for protocol in 'binary', 'csv', 'cursor':
        expect(connectorx.read_sql(URL, QUERY, return_type='arrow', protocol=protocol).to_pylist(), [ROW])
    parts = connectorx.read_sql(URL, 'SELECT value::int8 AS n FROM samples', return_type='arrow', partition_on='n', partition_num=2)
    expect(parts.num_rows, 240)


def with_sqlalchemy() -> None:
    engine = sqlalchemy.create_engine(URL)
    expect(sqlalchemy.inspect(engine).get_indexes('samples'), [])
    samples = sqlalchemy.Table('samples', sqlalchemy.MetaData(), autoload_with=engine)
    with engine.connect() as session:
        expect(session.scalar(sqlalchemy.select(sqlalchemy.func.max(samples.c.value))), 118.5)


for client in with_duckdb, with_adbc, with_connectorx, with_sqlalchemy:
    client()
