"""Encodes and sends Prometheus remote-write requests."""
import functools
import struct
import urllib.request
from collections.abc import Iterable


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, content: bytes) -> bytes:
    return bytes([number << 3 | 2]) + varint(len(content)) + content


@functools.cache
def label(pair: tuple[str, str]) -> bytes:
    return field(1, field(1, pair[0].encode()) + field(2, pair[1].encode()))


def samples(values: Iterable[tuple[int, float]]) -> bytes:
    """Encodes values by Unix seconds."""
    return b''.join(field(2, b'\x09' + struct.pack('<d', value) + b'\x10' + varint(time * 1000)) for time, value in values)


def encode(series: Iterable[tuple[dict[str, str], bytes]]) -> bytes:
    """Encodes labels with their encoded samples."""
    import cramjam  # Commands that send no samples of their own run without it.

    message = b''.join(field(1, b''.join(map(label, sorted(labels.items()))) + encoded) for labels, encoded in series)
    return bytes(cramjam.snappy.compress_raw(message))


def send(urls: Iterable[str], series: Iterable[tuple[dict[str, str], bytes]]) -> None:
    """Sends the same request to each server."""
    body, headers = encode(series), {'Content-Type': 'application/x-protobuf', 'Content-Encoding': 'snappy'}
    for url in urls:
        urllib.request.urlopen(urllib.request.Request(f'{url}/api/v1/write', body, headers), timeout=120).close()
