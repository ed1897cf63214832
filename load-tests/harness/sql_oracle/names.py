"""Statements in which a column's name could mean several things. The other statements qualify each name with a unique alias."""
from harness.sql_oracle.grammar import JOINS

PODS = "(SELECT DISTINCT replace(pod, 'b', 'z') AS pod, 1 AS k FROM spans) b"
OUTER = "(SELECT 'z' AS pod) o"

# The key of a join, in each clause.
KEY_USES = [
    "SELECT count(*) FROM {} WHERE pod = 'a'",
    "SELECT pod, k FROM {} WHERE pod >= 'b' ORDER BY pod",
    "SELECT pod, k FROM (SELECT * FROM {} WHERE pod >= 'b' ORDER BY pod) x",
    "SELECT upper(pod) AS pod FROM {} WHERE pod >= 'b' ORDER BY pod LIMIT 1",
    *(f"SELECT {items} FROM {{}} WHERE pod >= 'b' ORDER BY {order} LIMIT 1"
      for items in ('b.pod', 'b.pod AS pod', 'b.*') for order in ('pod', '(pod)', 'lower(pod)')),
    'SELECT DISTINCT ON (pod) b.pod FROM {}',
    'SELECT DISTINCT ON (pod) b.pod AS pod FROM {} ORDER BY pod',
    'SELECT pod FROM spans UNION SELECT b.pod FROM {} ORDER BY pod LIMIT 3',
    "SELECT pod, count(*) FROM {} GROUP BY pod HAVING pod >= 'b'",
    "SELECT max(pod), count(*) FILTER (WHERE pod >= 'b') FROM {}",
    'SELECT rank() OVER (ORDER BY pod) FROM {}',
    'SELECT DISTINCT ON (pod) pod, k FROM {} ORDER BY pod, k',
    'SELECT k FROM {} ORDER BY pod, k LIMIT 1',
    'SELECT count(*) FROM {} WHERE pod IN (SELECT pod FROM profiles)',
    "SELECT count(*) FROM {} JOIN (SELECT 'a' AS p UNION SELECT 'z') c ON p = pod",
]
# The label `pod` comes before another column of that name.
LABEL_USES = [
    f"SELECT count(*) FROM {OUTER} WHERE EXISTS (SELECT 1 FROM {{}} WHERE pod = 'a')",
    f"SELECT count(*) FROM {OUTER} WHERE EXISTS (SELECT 1 FROM {{}} o WHERE o.pod = 'a')",
    f'SELECT (SELECT max(o.pod) FROM {{}} o) FROM {OUTER}',
    "SELECT 'z' AS pod, count(*) FROM {} GROUP BY pod HAVING pod = 'a'",
    "SELECT count(*) AS pod FROM {} HAVING max(pod) > 'a'",
    "SELECT count(*) FROM {} NATURAL LEFT JOIN (SELECT 'a' AS pod, 1 AS k) o WHERE k IS NULL",
    f"SELECT count(*) FROM {{}} NATURAL FULL JOIN {OUTER} WHERE pod = 'a'",
]
WITHOUT_KEYS = [f'SELECT count(*) FROM (SELECT line FROM logs{left}) a NATURAL {join} (SELECT name FROM events{right}) b'
                for join in dict.fromkeys(JOINS) for left, right in ((' LIMIT 0', ''), ('', ' LIMIT 0'))]
# Subqueries whose key comes from another table, from the same one, or from none.
WITHOUT_ALIASES = [f"SELECT pod, k FROM {source.format(f'spans {join} (SELECT {items}) USING (pod)')} WHERE pod >= 'b'"
                   for source in ('{}', '(SELECT * FROM {}) x') for join in dict.fromkeys(JOINS)
                   for items in ("pod, 1 AS k FROM logs WHERE pod <> 'b'", 'pod, count(*) AS k FROM spans GROUP BY pod', "'z' AS pod, 1 AS k")]
# Inside an expression of `ORDER BY`, a name means the input's column.
ORDERS = [
    *(f'SELECT {items}, -duration_ns AS duration_ns FROM spans s {join} {PODS} USING (pod) ORDER BY duration_ns + 1, s.time, 1, 2 LIMIT 3'
      for items in ('s.pod, b.pod', 's.pod, b.*, k + 1', 'pod') for join in dict.fromkeys(JOINS)),
    f'SELECT -value AS value FROM samples ORDER BY {", ".join(f"value + {number}" for number in range(40))} LIMIT 3',
    'SELECT -sum(value) AS value FROM samples GROUP BY pod ORDER BY SUM(value) LIMIT 2',
    *(f'SELECT 0 - length(pod) AS pod FROM spans GROUP BY {key} ORDER BY 0 - (0 - LENGTH(pod)) LIMIT 1' for key in ('1', 'pod', 'ROLLUP (spans.pod)', 'length(pod)')),
]
# Known faults: PostgreSQL accepts these, and the manual lists them as errors.
REFUSED = ['SELECT -length(pod) FROM spans', f'SELECT pod FROM spans s FULL JOIN {PODS} USING (pod) ORDER BY b.pod']

STATEMENTS = [
    *(use.format(source) for use in KEY_USES for join in dict.fromkeys(JOINS)
      for source in (f'logs l {join} {PODS} USING (pod)', f'logs a NATURAL {join} {PODS}')),
    *(use.format(table) for use in LABEL_USES for table in ('logs', 'samples', 'metrics')),
    *WITHOUT_KEYS,
    *WITHOUT_ALIASES,
    'SELECT k / 4 FROM (SELECT 2 AS k) a JOIN (SELECT 2::float8 AS k) b USING (k) WHERE k / 4 > 0',
    *ORDERS,
]
