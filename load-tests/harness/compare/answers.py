"""Reduces responses to digests that can be compared between servers."""
import json
import math
import struct
import zlib
from typing import Any

# A count, alone or with a checksum (an int) or a sum of values (a float).
Digest = int | tuple[int, float]
# Servers may add in any order.
SUM_TOLERANCE = 1e-6
U64 = (1 << 64) - 1


def size(digest: Digest) -> int:
    return digest if isinstance(digest, int) else digest[0]


def is_equal(one: Digest, other: Digest) -> bool:
    if isinstance(one, tuple) and isinstance(other, tuple) and isinstance(one[1], float):
        return one[0] == other[0] and math.isclose(one[1], other[1], rel_tol=SUM_TOLERANCE)
    return one == other


def points(one: dict[str, Any]) -> list[tuple[float, float]]:
    return [(at, float(value)) for at, value in (one['values'] if 'values' in one else [one['value']])]


def series(body: Any) -> Digest:
    """The series of a PromQL response, and the sum of their finite values."""
    result = body['data']['result']
    return len(result), math.fsum(value for one in result for _, value in points(one) if math.isfinite(value))


def rows(body: Any) -> Digest:
    """The rows of an ordered SQL response."""
    return len(body), zlib.crc32(json.dumps(body, sort_keys=True).encode())


def logs(body: Any) -> Digest:
    """The lines or points of a LogQL response, with the checksum by which the generator (src/logs/answers.rs) states the right result."""
    result = body['data']['result']
    if body['data']['resultType'] == 'streams':
        hashes = [hashed(struct.pack('<q', int(at)), line.encode()) for one in result for at, line, *_ in one['values']]
    else:
        hashes = [point_hash(one['metric'], at, value) for one in result for at, value in points(one)]
    return len(hashes), (sum(hashes) & U64) >> 32


def point_hash(labels: dict[str, str], at: float, value: float) -> int:
    digits, _, exponent = f'{value:.5e}'.partition('e')
    texts = [text.encode() for pair in sorted(labels.items()) for text in pair]
    return hashed(*texts, struct.pack('<q', round(at * 1000)), f'{digits}e{int(exponent or 0)}'.encode())


def hashed(*parts: bytes) -> int:
    """FNV-1a with a final mix."""
    state = 0xcbf2_9ce4_8422_2325
    for byte in b'\xff'.join([*parts, b'']):
        state = (state ^ byte) * 0x100_0000_01b3 & U64
    state = (state ^ state >> 32) * 0xd6e8_feb8_6659_fd93 & U64
    return state ^ state >> 32
