"""Sends a dataset to the compared systems."""
import itertools
import json
import struct
from collections.abc import Mapping
from urllib.parse import urlencode

from harness.compare import runner, servers, signals, stores
from harness.compare.stores import SEXTANT
from harness.logs import clickhouse
from harness.logs.model import BATCH_RECORDS, Dataset, Protocol, Record, text_of
from harness.traces import otlp

CLICKHOUSE, VICTORIA_LOGS = 'ClickHouse', 'VictoriaLogs'
RESOURCE_PREFIXES = 'cloud.', 'container.', 'host.', 'k8s.', 'os.', 'process.', 'service.', 'telemetry.'


def compact(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(',', ':'))


def json_lines(_: Dataset, records: list[Record]) -> bytes:
    return ''.join(compact({'_timestamp': at, 'message': line, **fields}) + '\n' for at, line, fields in records).encode()


def loki_push(dataset: Dataset, records: list[Record]) -> bytes:
    streams: dict[tuple[object, ...], list[object]] = {}
    for at, line, fields in records:
        metadata = {name: text_of(value) for name, value in fields.items() if name not in dataset.labels}
        entry = [str(at * 1000), line, metadata] if metadata else [str(at * 1000), line]
        streams.setdefault(tuple(fields[name] for name in dataset.labels), []).append(entry)
    return compact({'streams': [{'stream': dict(zip(dataset.labels, labels, strict=True)), 'values': values} for labels, values in streams.items()]}).encode()


def otlp_export(_: Dataset, records: list[Record]) -> bytes:
    resources: dict[bytes, list[bytes]] = {}
    for at, line, fields in records:
        resource = otlp.key_values(1, {name: value for name, value in fields.items() if name.startswith(RESOURCE_PREFIXES)})
        attributes = otlp.key_values(6, {name: value for name, value in fields.items() if not name.startswith(RESOURCE_PREFIXES) and name != 'trace_id'})
        record = struct.pack('<BQ', 0x09, at * 1000) + otlp.field(5, otlp.any_value(line)) + attributes + otlp.field(9, bytes.fromhex(str(fields['trace_id'])))
        resources.setdefault(resource, []).append(otlp.field(2, record))
    return b''.join(otlp.field(1, otlp.field(1, resource) + otlp.field(2, b''.join(encoded))) for resource, encoded in resources.items())


ENCODINGS = {Protocol.JSON_LINES: (json_lines, {'Content-Type': 'application/x-ndjson'}), Protocol.LOKI: (loki_push, signals.JSON),
             Protocol.OTLP: (otlp_export, signals.PROTOBUF)}


def write_path(dataset: Dataset, system: str) -> str:
    streams = {'_stream_fields': ','.join(dataset.labels)}
    match dataset.protocol:
        case Protocol.JSON_LINES:
            return '/insert/jsonline?' + urlencode({'_time_field': '_timestamp', '_msg_field': 'message', **streams})
        case Protocol.LOKI:
            # VictoriaLogs would otherwise replace a JSON line by its fields, and lose the text.
            return signals.LOKI_PUSH if system == SEXTANT else f'{signals.LOGS_PEER[1]}?disable_message_parsing=1'
        case Protocol.OTLP:
            return '/v1/logs' if system == SEXTANT else f'/insert/opentelemetry/v1/logs?{urlencode(streams)}'


def divided(batch: list[Record], request_bytes: int | None) -> list[list[Record]]:
    if not request_bytes:
        return [batch]
    parts: dict[int, list[Record]] = {}
    for record, end in zip(batch, itertools.accumulate(len(record.line.encode()) for record in batch), strict=True):
        parts.setdefault(end // request_bytes, []).append(record)
    return list(parts.values())


def requests(dataset: Dataset, batch: list[Record]) -> stores.Batch:
    """Sextant and VictoriaLogs get the same bodies. ClickHouse gets the whole batch, because it makes a part of each insert."""
    bodies = [ENCODINGS[dataset.protocol][0](dataset, part) for part in divided(batch, dataset.request_bytes)]
    return lambda system: [clickhouse.insert(dataset, batch)] if system == CLICKHOUSE else [(write_path(dataset, system), body) for body in bodies]


def ingest(dataset: Dataset, start: int, starts: Mapping[str, servers.Start]) -> stores.Costs:
    work = runner.Work([], ENCODINGS[dataset.protocol][1], {}, size=runner.Size(dataset.size, 'record', 'million records', 1e6))
    records = dataset.records(start)
    batches = iter(lambda: list(itertools.islice(records, BATCH_RECORDS)), [])
    return stores.ingest(work, (requests(dataset, batch) for batch in batches), starts)
