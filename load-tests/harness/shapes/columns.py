"""Builds protobuf from whole columns, because Python would need longer for the rows than the servers do."""
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

# An Arrow array or scalar, or anything that `column` accepts.
Column = Any
# A NumPy array.
Numbers = Any

WORDS = ('account', 'archive', 'balance', 'billing', 'broker', 'bucket', 'carrier', 'catalog', 'channel', 'consumer', 'cursor', 'delivery', 'device',
         'digest', 'engine', 'export', 'gateway', 'invoice', 'journal', 'ledger', 'mailbox', 'member', 'mirror', 'offer', 'partner', 'payload', 'planner',
         'policy', 'quota', 'record', 'refund', 'registry', 'report', 'router', 'schema', 'segment', 'session', 'shard', 'signal', 'snapshot', 'supplier',
         'ticket', 'topic', 'transfer', 'upload', 'vendor', 'volume', 'voucher', 'watcher', 'worker')


class Dice(np.random.Generator):
    """Each one rolls the same numbers."""

    def __init__(self) -> None:
        super().__init__(np.random.PCG64(1))

    def words(self, count: int) -> Column:
        return pick(WORDS, self.integers(len(WORDS), size=count))

    def skewed(self, choices: int, count: int | tuple[int, ...], power: int = 3) -> Numbers:
        return (self.random(count) ** power * choices).astype(int)


def column(value: Column) -> Column:
    """Texts become bytes, and numbers their decimal digits."""
    if isinstance(value, str | bytes):
        return pa.scalar(value.encode() if isinstance(value, str) else value)
    value = pa.array(value) if isinstance(value, list | tuple | np.ndarray) else value
    return (value.cast(pa.string()) if pa.types.is_integer(value.type) else value).cast(pa.binary())


def text(values: Column) -> Column:
    return column(values).cast(pa.string())


def join(*parts: Column) -> Column:
    return pc.binary_join_element_wise(*map(column, parts), b'')


def pick(values: Column, indexes: Numbers) -> Column:
    return column(values).take(indexes)


def offsets(lengths: Numbers) -> Numbers:
    return np.concatenate([[0], np.cumsum(lengths)]).astype(np.int32)


def runs(values: Column, lengths: Numbers, separator: bytes = b'') -> Column:
    """Joins each run of consecutive values."""
    return pc.binary_join(pa.ListArray.from_arrays(offsets(lengths), column(values)), separator)


def whole(values: Column) -> bytes:
    return bytes(runs(values, [len(values)])[0].as_py())


def only(mask: Numbers, values: Column) -> Column:
    """The values in the rows of a mask, and nothing in the others."""
    return pa.concat_arrays([column([b'']), values]).take(np.cumsum(mask) * mask)


def cut(data: Numbers, lengths: Numbers) -> Column:
    return pa.Array.from_buffers(pa.binary(), len(lengths), [None, pa.py_buffer(offsets(lengths)), pa.py_buffer(np.ascontiguousarray(data))])


def fixed(numbers: Numbers) -> Column:
    """The bytes of each row."""
    return cut(numbers, np.full(len(numbers), numbers[:1].nbytes))


def varints(numbers: Numbers) -> Column:
    numbers = np.asarray(numbers, np.int64)
    groups = numbers[:, None] >> np.arange(0, max(int(numbers.max(initial=0)).bit_length(), 1), 7)
    used = groups > 0
    used[:, 0] = True
    return cut((groups & 127 | (groups > 127) << 7).astype(np.uint8)[used], used.sum(1))


def field(number: int, *parts: Column) -> Column:
    body = join(*parts)
    length = varints([len(body.as_py())])[0] if isinstance(body, pa.Scalar) else varints(pc.binary_length(body))
    return join(bytes([number << 3 | 2]), length, body)


def attribute(number: int, key: Column, value: Column) -> Column:
    """OTLP's `KeyValue`. A NumPy array stands for integers."""
    return field(number, field(1, key), field(2, join(b'\x18', varints(value)) if isinstance(value, np.ndarray) else field(1, value)))


def attributes(number: int, pairs: dict[str, Column]) -> Column:
    return join(*(attribute(number, key, value) for key, value in pairs.items()))


def hashes(numbers: Numbers, salt: int, size: int) -> Numbers:
    """`size` random bytes that follow from each number, so that a query can name them. The mixing is SplitMix64."""
    seeds: Numbers = np.asarray(numbers, np.uint64)[:, None] * 1024 + np.arange(salt * 8, salt * 8 + (size + 7) // 8, dtype=np.uint64)
    state = (seeds + 1) * 0x9e3779b97f4a7c15
    for shift, factor in (30, 0xbf58476d1ce4e5b9), (27, 0x94d049bb133111eb), (31, 1):
        state = (state ^ state >> shift) * factor
    return np.ascontiguousarray(state.view(np.uint8)[:, :size])


def hexes(numbers: Numbers, salt: int, size: int) -> Column:
    return cut(np.frombuffer(hashes(numbers, salt, size).tobytes().hex().encode(), np.uint8), np.full(len(numbers), 2 * size))
