"""Batches spans and encodes them as OTLP protobuf requests."""
import functools
import heapq
import struct
from collections.abc import Iterable, Iterator

from harness.traces.workload import SECOND, Attributes, Pod, Span, Value

SPANS_PER_BODY = 2000


def varint(n: int) -> bytes:
    out = bytearray()
    while n > 127:
        out.append(n & 127 | 128)
        n >>= 7
    out.append(n)
    return bytes(out)


def field(number: int, data: bytes) -> bytes:
    return b'%c%b%b' % (number << 3 | 2, varint(len(data)), data)


def any_value(value: Value) -> bytes:
    if isinstance(value, str):
        return field(1, value.encode())
    if isinstance(value, int):
        return (b'\x10' if isinstance(value, bool) else b'\x18') + varint(value)
    if isinstance(value, float):
        return b'\x21' + struct.pack('<d', value)
    return field(5, b''.join(field(1, any_value(item)) for item in value))


@functools.lru_cache(1 << 16, typed=True)
def key_value(number: int, key: str, value: Value) -> bytes:
    return field(number, field(1, key.encode()) + field(2, any_value(value)))


def key_values(number: int, attributes: Attributes) -> bytes:
    return b''.join([key_value(number, key, value) for key, value in attributes.items()])


def encode_span(span: Span) -> bytes:
    parts = [b'\x0a\x10', span.trace_id, b'\x12\x08', span.id, b'\x22\x08' + span.parent.id if span.parent else b'',
             field(5, span.name.encode()), struct.pack('<BBBQBQ', 0x30, span.kind, 0x39, span.start, 0x41, span.end),
             key_values(9, span.attributes)]
    for at, name, attributes in span.events:
        parts.append(field(11, struct.pack('<BQ', 9, at) + field(2, name.encode()) + key_values(3, attributes)))
    if span.link:
        parts.append(field(13, field(1, span.link.trace_id) + field(2, span.link.id)))
    parts.append(field(15, field(2, span.error.encode()) + b'\x18\x02') if span.error else b'\x7a\x00')
    return field(2, b''.join(parts))


def encode_body(spans: list[Span]) -> bytes:
    pods: dict[str, tuple[Pod, dict[str, list[bytes]]]] = {}
    for span in spans:
        pods.setdefault(span.pod.name, (span.pod, {}))[1].setdefault(span.scope, []).append(encode_span(span))
    return b''.join(field(1, field(1, key_values(1, pod.resource)) + b''.join(
        field(2, field(1, field(1, b'io.opentelemetry.' + scope.encode()) + field(2, b'2.13.0')) + b''.join(encoded))
        for scope, encoded in scopes.items())) for pod, scopes in pods.values())


def batches(traces: Iterable[list[Span]]) -> Iterator[list[Span]]:
    """Batches spans as a collector does: each pod exports its ended spans every 5 s, so a trace arrives in unordered pieces."""
    waiting: list[tuple[int, int, bytes, Span]] = []
    batch: list[Span] = []
    for trace in traces:
        for span in trace:
            heapq.heappush(waiting, (span.end + (span.pod.export_phase - span.end) % (5 * SECOND), span.end, span.id, span))
        while waiting[0][0] < trace[0].start:
            batch.append(heapq.heappop(waiting)[-1])
            if len(batch) == SPANS_PER_BODY:
                yield batch
                batch = []
    batch += [entry[-1] for entry in sorted(waiting)]
    yield from (batch[i:i + SPANS_PER_BODY] for i in range(0, len(batch), SPANS_PER_BODY))
