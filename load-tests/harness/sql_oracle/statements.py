"""Generates statements whose results do not depend on the order in which rows are read."""
import itertools
import random
import re
from typing import NamedTuple

from harness.sql_oracle.grammar import (
    AGGREGATES,
    CONSTANTS,
    EXPRESSIONS,
    JOINS,
    NOT_DUCKDB,
    SUBQUERIES,
    WINDOWS,
)
from harness.sql_oracle.rows import TABLES

SCALARS = ['text', 'text', 'text', 'int', 'float', 'time']


class Value(NamedTuple):
    sql: str
    kind: str


class Query(NamedTuple):
    sql: str
    kinds: list[str]
    is_ordered: bool = False


class NoSuchColumn(Exception):
    """A template needs a kind of column that the scope lacks."""


class Generator:
    def __init__(self, seed: str) -> None:
        self.random, self.aliases = random.Random(seed), (f't{number}' for number in itertools.count())

    def statement(self) -> Query:
        query = self.query(self.random.choice([0, 1, 1, 2]), is_outermost=True)
        # Without aliases, the planner has to name the columns.
        sql = re.sub(r' AS r\d+', '', query.sql) if self.chance(0.3) else query.sql
        return query._replace(sql=self.in_any_case(sql) if self.chance(0.3) else sql)

    def in_any_case(self, sql: str) -> str:
        """Changes the case of the names and keywords outside of strings."""
        def vary(found: re.Match[str]) -> str:
            return found[0] if found[0].startswith("'") else self.random.choice([found[0].upper(), found[0].lower(), found[0].title()])

        return re.sub(r"'[^']*'|\w+", vary, sql)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def column(self, kind: str, scope: list[Value]) -> str:
        found = [column.sql for column in scope if column.kind == kind or (kind == 'any' and column.kind in SCALARS)]
        if not found:
            raise NoSuchColumn
        return self.random.choice(found)

    def fill(self, templates: list[str], scope: list[Value], depth: int) -> str:
        same: dict[str, str] = {}

        def part(found: re.Match[str]) -> str:
            sql = self.column(found[2], scope) if found[1] else self.expression(found[2], scope, depth - 1)
            return same.setdefault(found[0], sql) if found[3] else sql

        while True:
            try:
                return re.sub(r'<(\.?)([a-z]+)(=?)>', part, self.random.choice(templates))
            except NoSuchColumn:
                continue

    def expression(self, kind: str, scope: list[Value], depth: int = 2) -> str:
        has_column = any(column.kind == kind for column in scope)
        if kind == 'bool' or (kind in EXPRESSIONS and depth > 0 and self.chance(0.35 if has_column else 0.9)):
            return self.fill(EXPRESSIONS[kind], scope, depth)
        return self.column(kind, scope) if has_column else self.random.choice(CONSTANTS[kind])

    def values(self, kinds: list[str], scope: list[Value]) -> list[Value]:
        return [Value(self.expression(kind, scope), kind) for kind in kinds]

    def calls(self, templates: dict[str, list[str]], scope: list[Value], *, may_be_inexact: bool = False) -> list[Value]:
        kinds = [kind for kind, some in templates.items() for _ in some if may_be_inexact or kind != 'inexact']
        return [Value(self.fill(templates[kind], scope, 2), kind) for kind in self.random.choices(kinds, k=self.random.randint(1, 2))]

    def relation(self, depth: int) -> tuple[str, list[Value]]:
        """Every relation has a text column."""
        alias = next(self.aliases)
        if depth > 0 and self.chance(0.08):
            left, right = self.random.choices(['logs', 'spans', 'metrics', 'profiles'], k=2)
            join = f'{left} a'
            for name in 'bc'[:self.random.randint(1, 2)]:
                pods = f"{self.random.choice(JOINS)} (SELECT DISTINCT replace(pod, '{name}', 'z') AS pod FROM {right}) {name}"
                join += f' NATURAL {pods}' if self.chance(0.3) else f' {pods} USING (pod)'
            return f'(SELECT pod, a.pod AS own FROM {join}) {alias}', [Value(f'{alias}.pod', 'text'), Value(f'{alias}.own', 'text')]
        if depth > 0 and self.chance(0.05):
            # The alias has the name of the column that the order reads.
            order = self.fill(['lower(pod)<direction>', 'substr(pod, 2)<direction>'], [], 0)
            return f'(SELECT md5(pod) AS pod FROM logs ORDER BY {order}, pod LIMIT 9) {alias}', [Value(f'{alias}.pod', 'text')]
        if self.chance(0.12):
            return self.predictable(alias)
        if depth > 0 and self.chance(0.7):
            query = self.query(depth - 1)
            return f'({query.sql}) {alias}', [Value(f'{alias}.c{number}', kind) for number, kind in enumerate(query.kinds)]
        table = self.random.choice([*TABLES, 'logs', 'logs', 'spans', 'samples'])
        columns = [Value(f'{alias}.{name}', 'int' if kind == 'count' else kind) for name, kind in TABLES[table].items()]
        if table == 'spans' and self.chance(0.2):
            table = "«traceql('{}')¦spans¦spans»"
        return f'{table} {alias}', columns

    def predictable(self, alias: str) -> tuple[str, list[Value]]:
        """Has constant, equal or sorted columns, which a planner may rely on for longer than they stay so."""
        text = self.random.choice(["'k'", 'pod', 'code'])
        number = self.random.choice(['1', 'length(code)', 'rank() OVER (ORDER BY code)'])
        rest = self.random.choice(['', "WHERE pod = 'a'", "WHERE code = '200'", 'ORDER BY 1, 2, 3 LIMIT 30', 'ORDER BY 3, 2, 1 LIMIT 30'])
        columns = [Value(f'{alias}.pod', 'text'), Value(f'{alias}.k', 'text'), Value(f'{alias}.n', 'int')]
        return f'(SELECT pod, {text}::text AS k, {number} AS n FROM logs {rest}) {alias}', columns

    def key(self, scope: list[Value]) -> str:
        """Mostly the first text column, which is a pod or the key of a grouped subquery."""
        texts = [column.sql for column in scope if column.kind == 'text']
        if self.chance(0.7):
            return next((name for name in texts if name.endswith('.pod')), texts[0])
        return self.fill(['<.text>', 'lower(<.text>)', *EXPRESSIONS['text'][:4]], scope, 1)

    def subquery(self, templates: list[str], outer: list[Value]) -> str:
        source, scope = self.relation(int(self.chance(0.2)))
        conditions = [f'{self.key(scope)} {operator} {self.key(outer)}' for operator, share in (('=', 0.6), ('<=', 0.2)) if self.chance(share)]
        conditions += [self.expression('bool', scope, 1)] * self.chance(0.5)
        rows = f'FROM {source}' + (f' WHERE {" AND ".join(conditions)}' if conditions else '')
        parts = {'{rows}': rows, '{inner}': self.key(scope), '{outer}': self.key(outer)}
        return re.sub('{[a-z]+}', lambda found: parts[found[0]], self.fill(templates, scope, 0))

    def source(self, depth: int) -> tuple[str, list[Value]]:
        sql, scope = self.relation(depth)
        if self.chance(0.35):
            right, columns = self.relation(min(depth, 1))
            sql += f' {self.random.choice(JOINS)} {right} ON {self.key(scope)} = {self.key(columns)}'
            scope = scope + columns
            sql += f' AND {self.expression("bool", scope, 1)}' * self.chance(0.3)
        elif self.chance(0.1) and any(column.kind == 'json' for column in scope):
            alias = next(self.aliases)
            sql += f", jsonb_array_elements_text({self.column('json', scope)}->'tags') {alias}(tag){NOT_DUCKDB}"
            scope = [Value(f'{alias}.tag', 'text'), *scope]
        elif self.chance(0.15) and (maps := [column for column in scope if column.sql.endswith('.attributes')]):
            # The metadata of lines also has a detected level, which the references lack.
            alias = next(self.aliases)
            function, names = self.random.choice([('jsonb_object_keys', 'k'), ('jsonb_each_text', 'kv')])
            sql += f", {function}({self.column('map', maps)}) {alias}({', '.join(names)}){NOT_DUCKDB}"
            scope = [*(Value(f'{alias}.{name}', 'text') for name in names), *scope]
        elif self.chance(0.08):
            alias = next(self.aliases)
            sql += f' {self.random.choice(JOINS[:4:2])} LATERAL ({self.subquery(SUBQUERIES["lateral"], scope)}) {alias}(k, n) ON true'
            scope = [Value(f'{alias}.k', 'text'), Value(f'{alias}.n', 'int'), *scope]
        if self.chance(0.2):
            form = self.random.choice(['{0}', '{0}', '{1} OR {0}', '{1} AND {0}', 'NOT ({1} OR {0})'])
            sql += ' WHERE ' + form.format(self.subquery(SUBQUERIES['bool'], scope), self.expression('bool', scope, 1))
        elif self.chance(0.45):
            sql += f' WHERE {self.expression("bool", scope)}'
        return f'FROM {sql}', scope

    def query(self, depth: int, *, is_outermost: bool = False) -> Query:
        def select(items: list[Value]) -> str:
            return ', '.join(f'{item.sql} AS {"r" if is_outermost else "c"}{number}' for number, item in enumerate(items))

        source, scope = self.source(depth)
        kinds = self.random.choices([*SCALARS, 'bool'], k=self.random.randrange(3))
        items = list(dict.fromkeys([Value(self.key(scope), 'text'), *self.values(kinds, scope)]))
        form = self.random.choice(['plain', 'group', 'group', 'group', 'total', 'distinct', 'first', 'window', 'set', 'scalar', 'unnest'])
        prefix, is_rollup = 'DISTINCT ' * (form == 'distinct'), False
        if form == 'group':
            is_rollup = self.chance(0.15) and all(item in scope for item in items)
            keys = ', '.join(item.sql if is_rollup else str(number) for number, item in enumerate(items, 1))
            source += (f' GROUP BY ROLLUP ({keys})' if is_rollup else f' GROUP BY {keys}') + ' HAVING count(*) > 1' * self.chance(0.2)
            items += self.calls(AGGREGATES, scope, may_be_inexact=is_outermost) * self.chance(0.85)
        elif form == 'total':
            items = [Value(f'max({items[0].sql})', 'text'), *self.calls(AGGREGATES, scope, may_be_inexact=is_outermost)]
            # A condition on this column reads none of the aggregate's.
            items += self.values(['text'], []) * self.chance(0.5)
        elif form == 'window':
            items += self.calls(WINDOWS, scope)
        elif form == 'scalar':
            kind = self.random.choice(['int', 'int', 'bool'])
            items.append(Value(self.subquery(SUBQUERIES[kind], scope), kind))
        elif form == 'unnest':
            # Beside unnest, an alias that is also an input's name is a documented refusal.
            source = f'FROM (SELECT {", ".join(f"{item.sql} AS u{number}" for number, item in enumerate(items))} {source}) u'
            items = [*(Value(f'u{number}', item.kind) for number, item in enumerate(items)), Value('unnest(ARRAY[1, 1, 2])', 'int')]
        elif form == 'first':
            prefix = f'DISTINCT ON ({items[0].sql}) '
            source += ' ORDER BY ' + ', '.join(item.sql + self.expression('direction', []) for item in items + items[:self.chance(0.3)])
        elif form == 'set':
            other, columns = self.source(0)
            others = [Value(self.key(columns), 'text'), *self.values([item.kind for item in items[1:]], columns)]
            source += f' {self.random.choice(["UNION", "INTERSECT", "EXCEPT"])}{" ALL" * self.chance(0.5)} SELECT {select(others)} {other}'
        sql = f'SELECT {prefix}{select(items)} {source}'
        is_sorted = form != 'first' and self.chance(0.5 if is_outermost else 0.15)
        if is_sorted:
            if is_rollup:
                # PostgreSQL 15 omits a sort key that equalled another before ROLLUP added its NULLs.
                sql = f'«¦WITH rolled AS MATERIALIZED (¦»{sql}«¦) SELECT * FROM rolled¦»'
            positions = list(range(1, len(items) + 1))[::self.random.choice([1, 1, -1])]
            sql += ' ORDER BY ' + ', '.join(f'{position}{self.expression("direction", [])}' for position in positions)
            sql += self.random.choice(['', '', ' LIMIT 5', ' LIMIT 7 OFFSET 2'])
        return Query(sql, [item.kind for item in items], is_sorted or form == 'first')
