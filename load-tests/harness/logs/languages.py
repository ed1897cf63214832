"""Writes a query in each language, and parses the response."""
import json
import re
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import numpy as np

from harness.compare.stores import SEXTANT
from harness.logs import clickhouse
from harness.logs.model import (
    GROUPS,
    HOUR,
    HOURS,
    ROWS,
    Contains,
    Dataset,
    Equals,
    Output,
    Query,
    Record,
    plain,
)
from harness.logs.oracle import Result
from harness.logs.systems import CLICKHOUSE, VICTORIA_LOGS

LOGQL, SQL = 'LogQL', 'SQL'


class Request(NamedTuple):
    path: str
    query: str
    params: Mapping[str, object] = {}


class Language(NamedTuple):
    system: str
    # Gets the first second of the data. The last request has the query's exact meaning.
    # Earlier ones search for words instead of substrings, which is faster and on some data gives the same result.
    requests: Callable[[Dataset, int, Query], list[Request]]
    parse: Callable[[Query, bytes], Result]


def quoted(text: str) -> str:
    """A string of LogQL or LogsQL."""
    return json.dumps(text, ensure_ascii=False)


def regex(condition: Contains) -> str:
    return quoted(('(?i)' if condition.ignores_case else '') + re.sub(r'[\\.+*?()|\[\]{}^$]', r'\\\g<0>', condition.text))


def like(condition: Contains, literal: Callable[[str], str]) -> str:
    pattern = re.sub(r'[\\%_]', r'\\\g<0>', condition.text)
    return f'{"ILIKE" if condition.ignores_case else "LIKE"} {literal(f"%{pattern}%")}'


def sql_literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def clickhouse_literal(text: str) -> str:
    return sql_literal(text.replace('\\', '\\\\'))


def rfc3339(seconds: int) -> str:
    return time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(seconds))


def microseconds(text: str) -> int:
    return int(np.datetime64(text.removesuffix('Z'), 'us').astype(np.int64))


def parsed_fields(dataset: Dataset, query: Query) -> list[str]:
    """The fields that the query must parse from the lines."""
    used = [query.group_by, *(condition.field for condition in query.conditions if isinstance(condition, Equals))]
    return [name for name in used if name and name not in dataset.labels and dataset.has_json_lines]


def logql(dataset: Dataset, start: int, query: Query) -> list[Request]:
    matchers, texts, fields = [f'{plain(dataset.labels[0])}=~".+"'], [], ['| json'] if parsed_fields(dataset, query) else []
    for condition in query.conditions:
        if isinstance(condition, Contains):
            texts.append(f'|~ {regex(condition)}' if condition.ignores_case else f'|= {quoted(condition.text)}')
        elif condition.field in dataset.labels:
            matchers.append(f'{plain(condition.field)}={quoted(condition.value)}')
        else:
            fields.append(f'| {plain(condition.field)}={quoted(condition.value)}')
    lines, end = ' '.join(['{' + ', '.join(matchers) + '}', *texts, *fields]), start + HOURS * HOUR
    instant, ranged = '/loki/api/v1/query', '/loki/api/v1/query_range'
    return [{
        Output.COUNT: Request(instant, f'sum(count_over_time({lines} [{HOURS}h]))', {'time': end}),
        Output.HOURS: Request(ranged, f'sum(count_over_time({lines} [1h]))', {'start': start + HOUR, 'end': end, 'step': HOUR}),
        Output.TOP: Request(instant, f'topk({GROUPS}, sum by ({plain(query.group_by)}) (count_over_time({lines} [{HOURS}h])))', {'time': end}),
        Output.ROWS: Request(ranged, lines, {'start': start, 'end': end, 'limit': ROWS, 'direction': 'backward'}),
    }[query.output]]


def parse_logql(query: Query, body: bytes) -> Result:
    found = json.loads(body)['data']['result']
    if query.output is Output.ROWS:
        return newest_first(Record(int(ns) // 1000, line, stream['stream']) for stream in found for ns, line in stream['values'])
    if query.output is Output.HOURS:
        return Result([(str(int(end) - HOUR), int(count)) for series in found for end, count in series['values']], [])
    return Result([(series['metric'].get(plain(query.group_by), ''), int(series['value'][1])) for series in found], [])


def newest_first(records: Iterable[Record]) -> Result:
    """For the responses that promise no order across streams."""
    return Result([], sorted(records, key=lambda record: -record.time_us))


def select(query: Query, source: str, columns: str, time_column: str, hour: str, group: str) -> str:
    """What both dialects of SQL have in common. `source` has the table and the conditions."""
    return {
        Output.COUNT: f'SELECT count(*) AS n FROM {source}',
        Output.HOURS: f'SELECT {hour} AS k, count(*) AS n FROM {source} GROUP BY 1 ORDER BY 1',
        Output.TOP: f'SELECT {group} AS k, count(*) AS n FROM {source} GROUP BY 1 ORDER BY n DESC LIMIT {GROUPS}',
        Output.ROWS: f'SELECT {columns} FROM {source} ORDER BY {time_column} DESC LIMIT {ROWS}',
    }[query.output]


def counts(query: Query, rows: Iterable[dict[str, Any]]) -> Result:
    """Each row has a count `n`, and a key `k` unless that is empty."""
    def key(value: object) -> str:
        if query.output is Output.HOURS and isinstance(value, str):
            return str(microseconds(value) // 10**6)
        return '' if value is None else str(value)

    return Result([(key(row.get('k')), int(row['n'])) for row in rows], [])


def sql(dataset: Dataset, start: int, query: Query) -> list[Request]:
    def value(name: str) -> str:
        if name in dataset.labels:
            return plain(name)
        return f"line->>'{name}'" if dataset.has_json_lines else f"metadata['{plain(name)}']"

    conditions = [f'{value(one.field)} = {sql_literal(one.value)}' if isinstance(one, Equals) else f'line {like(one, sql_literal)}' for one in query.conditions]
    where = ' AND '.join([*conditions, f"time >= '{rfc3339(start)}' AND time < '{rfc3339(start + HOURS * HOUR)}'"])
    return [Request('/api/v1/sql', select(query, f'logs WHERE {where}', 'time, line, labels, metadata', 'time', "date_trunc('hour', time)", value(query.group_by)))]


def parse_sql(query: Query, body: bytes) -> Result:
    rows = json.loads(body)
    if query.output is Output.ROWS:
        return Result([], [Record(microseconds(row['time']), row['line'], row['labels'] | row['metadata']) for row in rows])
    return counts(query, rows)


def clickhouse_sql(dataset: Dataset, start: int, query: Query) -> list[Request]:
    def value(name: str) -> str:
        if name in clickhouse.columns(dataset):
            return plain(name)
        return f"JSONExtractString(message, '{name}')" if dataset.has_json_lines else f"fields['{plain(name)}']"

    def request(*, by_words: bool, by_substring: bool) -> Request:
        conditions = []
        for one in query.conditions:
            text = one.text if isinstance(one, Contains) else one.value if one.field in parsed_fields(dataset, query) else ''
            if words := re.findall('[a-z0-9]+', text.lower()) if by_words else []:
                conditions.append(f'hasAllTokens(message, {words})')
            if isinstance(one, Equals):
                conditions.append(f'{value(one.field)} = {clickhouse_literal(one.value)}')
            elif by_substring or not words:
                conditions.append(f'message {like(one, clickhouse_literal)}')
        where = ' AND '.join([*conditions, f'_timestamp BETWEEN {start * 10**6} AND {(start + HOURS * HOUR) * 10**6}'])
        hour = f'toUInt32(intDiv(_timestamp, {HOUR * 10**6}) * {HOUR})'
        return Request('/', select(query, f'{clickhouse.TABLE} WHERE {where}', '*', '_timestamp', hour, value(query.group_by)))

    return [request(by_words=True, by_substring=False), request(by_words=True, by_substring=True), request(by_words=False, by_substring=True)]


def parse_clickhouse(query: Query, body: bytes) -> Result:
    rows = map(json.loads, body.splitlines())
    if query.output is Output.ROWS:
        return Result([], [Record(int(row['_timestamp']), row['message'], row | row.get('fields', {})) for row in rows])
    return counts(query, rows)


def logsql(dataset: Dataset, start: int, query: Query) -> list[Request]:
    parsed, group = parsed_fields(dataset, query), quoted(query.group_by)

    def request(suffix: str | None) -> Request:
        """A phrase is followed by the suffix. Without one, it is a regular expression."""
        filters, pipes = [], [f'unpack_json fields ({", ".join(map(quoted, parsed))})'] if parsed else []
        for one in query.conditions:
            if isinstance(one, Contains):
                phrase = f'{quoted(one.text)}{suffix}'
                filters.append(f'~{regex(one)}' if suffix is None else f'i({phrase})' if one.ignores_case else phrase)
            elif one.field in dataset.labels:
                filters.append(f'{{{quoted(one.field)}={quoted(one.value)}}}')
            elif one.field in parsed:
                filters.append(quoted(one.value))
                pipes.append(f'filter {quoted(one.field)}:={quoted(one.value)}')
            else:
                filters.append(f'{quoted(one.field)}:={quoted(one.value)}')
        pipes += {Output.COUNT: ['count() n'], Output.HOURS: ['stats by (_time:1h) count() n', 'rename _time k', 'sort by (k)'],
                  Output.TOP: [f'top {GROUPS} ({group}) hits as n', f'rename {group} k'], Output.ROWS: []}[query.output]
        # With a limit, it searches backwards for the newest lines, as it does for its UI.
        limit = {'limit': ROWS} if query.output is Output.ROWS else {}
        return Request('/select/logsql/query', ' | '.join([' '.join(filters) or '*', *pipes]),
                       {'start': rfc3339(start), 'end': rfc3339(start + HOURS * HOUR), **limit})

    return [request(''), request('*'), request(None)]


def parse_logsql(query: Query, body: bytes) -> Result:
    rows = map(json.loads, body.splitlines())
    if query.output is Output.ROWS:
        return newest_first(Record(microseconds(row['_time']), row['_msg'], row) for row in rows)
    return counts(query, rows)


LANGUAGES = {
    LOGQL: Language(SEXTANT, logql, parse_logql),
    SQL: Language(SEXTANT, sql, parse_sql),
    CLICKHOUSE: Language(CLICKHOUSE, clickhouse_sql, parse_clickhouse),
    VICTORIA_LOGS: Language(VICTORIA_LOGS, logsql, parse_logsql),
}
