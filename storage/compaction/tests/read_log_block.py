"""Runs a block's lines.sql in DuckDB and compares what it gives with expected.json. Usage: read_log_block.py FOLDER"""

import json
import os
import sys

try:
    import duckdb
except ImportError:
    print("skipped: DuckDB's Python package is not installed")
    sys.exit(77)


def plain(value):
    """A map as DuckDB gives it, in either of its forms."""
    if isinstance(value, dict) and set(value) == {"key", "value"}:
        return dict(zip(value["key"], value["value"]))
    return value or {}


os.chdir(sys.argv[1])
with open("lines.sql") as file:
    statement = file.read()
database = duckdb.connect()
query = f"SELECT *, epoch_ns(ts) AS ns FROM ({statement.strip().rstrip(';')})"
result = database.execute(query)
names = [column[0] for column in result.description]
found = []
for row in result.fetchall():
    row = dict(zip(names, row))
    metadata = plain(row["metadata"])
    if row.get("more"):
        metadata.update(json.loads(row["more"]))
    found.append((sorted(plain(row["labels"]).items()), row["ns"], row["line"], sorted(metadata.items())))
with open("expected.json") as file:
    expected = [
        (sorted(labels.items()), ns, line, sorted(tuple(pair) for pair in metadata))
        for labels, ns, line, metadata in json.load(file)
    ]
found.sort()
expected.sort()
wrong = [pair for pair in zip(found, expected) if pair[0] != pair[1]]
if wrong or len(found) != len(expected):
    sys.exit(f"{len(found)} lines instead of {len(expected)}; {len(wrong)} differ, the first: {wrong[:1]}")
print(f"{len(found)} lines are as they were written")
