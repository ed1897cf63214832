"""Generates rows of every signal and sends them to Sextant. The references get the rows from here, never from Sextant."""
import json
import random
import struct
import urllib.request
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlencode

from harness import remote_write

Row = dict[str, Any]

START = 1_767_225_600  # 2026-01-01
STALE = struct.unpack('<d', struct.pack('<Q', 0x7FF0000000000002))[0]
PODS = ['a', 'b', 'web-1', 'web_1', 'Web%']
CODES = ['200', '404', '500', 'unknown', None]
WORDS = ['ok', 'Error', 'error 42', 'C:\\temp', 'C:temp', '50%', 'a_b', 'a.b', 'a\nb', 'a', 'b']
# Sums of these are exact in any order.
NUMBERS = [-3, 0, 1, 2.5, 9, 20, 25.5, 100, 1200]
TRACES = [f'{number:032x}' for number in range(1, 9)]

# The kind of each column that statements use.
TABLES = {
    'samples': {'time': 'time', 'name': 'text', 'pod': 'text', 'code': 'text', 'value': 'float'},
    'metrics': {'last_time': 'time', 'name': 'text', 'pod': 'text', 'code': 'text', 'sample_count': 'count'},
    'logs': {'time': 'time', 'pod': 'text', 'node': 'text', 'code': 'text', 'line': 'json', 'metadata': 'map'},
    'spans': {'time': 'time', 'pod': 'text', 'name': 'text', 'trace_id': 'text', 'duration_ns': 'count', 'attributes': 'map'},
    'profiles': {'time': 'time', 'pod': 'text', 'service_name': 'text', 'value': 'count'},
    'resources': {'time': 'time', 'name': 'text', 'kind': 'text', 'object': 'json'},
    'events': {'time': 'time', 'name': 'text', 'reason': 'text', 'count': 'count'},
}


def present(**values: Any) -> Row:
    return {name: value for name, value in values.items() if value is not None}


def attributes(values: Row) -> list[Row]:
    kinds = {str: 'stringValue', int: 'intValue', float: 'doubleValue'}
    return [{'key': key, 'value': {kinds[type(value)]: value}} for key, value in values.items()]


def as_text(values: Row) -> dict[str, str]:
    return {key: str(value) for key, value in values.items()}


class Writer:
    def __init__(self, seed: int, url: str) -> None:
        self.random, self.url = random.Random(seed), url
        self.tables: dict[str, list[Row]] = {name: [] for name in TABLES}

    def write(self) -> dict[str, list[Row]]:
        for signal in self.samples, self.logs, self.spans, self.profiles, self.objects:
            signal()
        return self.tables

    def post(self, path: str, body: Row | str) -> None:
        text, kind = (body, 'text/plain') if isinstance(body, str) else (json.dumps(body), 'application/json')
        urllib.request.urlopen(urllib.request.Request(self.url + path, text.encode(), {'Content-Type': kind}), timeout=120).close()

    def add(self, table: str, seconds: int, **row: Any) -> None:
        time = datetime.fromtimestamp(seconds, UTC)
        self.tables[table].append({name: time if kind == 'time' else row[name] for name, kind in TABLES[table].items()})

    def times(self, count: int) -> list[int]:
        """Few enough that tables share some."""
        offsets = [hours * 3600 + seconds for hours in (0, 1, 23, 25, 50) for seconds in (0, 1, 30, 59, 60, 61, 299, 300, 1800, 3599)]
        return sorted(START + offset for offset in self.random.sample(offsets, count))

    def maybe(self, values: list[Any]) -> Any:
        return self.random.choice(values) if self.random.random() < 0.8 else None

    def entries(self) -> Row:
        return present(took=self.maybe(NUMBERS), word=self.maybe(WORDS), trace_id=self.maybe(TRACES))

    def document(self) -> Row:
        tags = self.random.choices(PODS, k=self.random.randrange(3))
        return present(took=self.maybe(NUMBERS), word=self.maybe(WORDS), user={'id': self.maybe(PODS)}, tags=tags)

    def samples(self) -> None:
        series = []
        for number, pod in enumerate([*PODS, None] * 2):
            name, code = 'a' if number > len(PODS) else 'up', CODES[number % len(CODES)]
            values = [(time, float(self.random.choice(NUMBERS))) for time in self.times(self.random.randint(1, 5))]
            for time, value in values:
                self.add('samples', time, name=name, pod=pod, code=code, value=value)
            self.add('metrics', values[-1][0], name=name, pod=pod, code=code, sample_count=len(values))
            ended = [(values[-1][0] + 15, STALE)] * (number % 2)
            series.append((present(__name__=name, pod=pod, code=code), remote_write.samples(values + ended)))
        remote_write.send([self.url], series)

    def logs(self) -> None:
        streams = []
        for time in self.times(40):
            labels = {'pod': self.maybe(PODS), 'node': self.maybe(WORDS), 'code': self.random.choice(CODES)}
            line, metadata = json.dumps(self.document()), as_text(self.entries())
            self.add('logs', time, line=line, metadata=json.dumps(metadata), **labels)
            streams.append({'stream': present(app='shop', **labels), 'values': [[str(time * 10**9), line, metadata]]})
        self.post('/loki/api/v1/push', {'streams': streams})

    def spans(self) -> None:
        resources = []
        for number, time in enumerate(self.times(30), 1):
            pod, name, trace, entries = self.maybe(PODS), self.random.choice(WORDS), self.random.choice(TRACES), self.entries()
            duration = self.random.choice([1, 2, 3, 20, 1500])
            self.add('spans', time, pod=pod, name=name, trace_id=trace, duration_ns=duration, attributes=json.dumps(as_text(entries)))
            span = {'traceId': trace, 'spanId': f'{number:016x}', 'name': name, 'attributes': attributes(entries),
                    'startTimeUnixNano': str(time * 10**9), 'endTimeUnixNano': str(time * 10**9 + duration)}
            resources.append({'resource': {'attributes': attributes(present(**{'k8s.pod.name': pod}))}, 'scopeSpans': [{'spans': [span]}]})
        self.post('/otlp/v1/traces', {'resourceSpans': resources})

    def profiles(self) -> None:
        for time in self.times(8):
            pod, values = self.random.choice(PODS[:4]), self.random.choices(range(1, 5), k=2)
            for value in values:
                self.add('profiles', time, pod=pod, service_name='shop', value=value)
            query = urlencode({'name': f'shop.alloc_objects{{pod={pod}}}', 'units': 'objects', 'from': time, 'until': time + 10})
            self.post(f'/ingest?{query}', '\n'.join(f'main;f{number} {value}' for number, value in enumerate(values)))

    def objects(self) -> None:
        versions, events = [], []
        for number, time in enumerate(self.times(12)):
            name, kind, reason = self.random.choice(PODS), self.random.choice(['Pod', 'Service']), self.random.choice(WORDS)
            document, count = json.dumps(self.document()), self.random.randint(1, 4)
            self.add('resources', time, name=name, kind=kind, object=document)
            self.add('events', time, name=name, reason=reason, count=count)
            # An event is also a line. That is no JSON, so it has as few fields as a JSON string.
            self.add('logs', time, line='""', metadata='{}', pod=None, node=None, code=None)
            common = {'time': time * 10**9, 'id': {'api_version': 'v1', 'kind': kind, 'namespace': f'n{number}', 'name': name, 'uid': str(number)}}
            versions.append(common | {'resource_version': '1', 'object': document})
            events.append(common | {'event_uid': str(number), 'type': 'Warning', 'reason': reason, 'count': count})
        self.post('/api/v1/kubernetes/upload', {'cluster': 'eu', 'versions': versions, 'events': events})
