"""Writes generated samples as Parca's agent does, and compares what is stored. Usage: parca.py HTTP_ADDRESS GRPC_ADDRESS."""

import json
import queue
import random
import sys
import time
from collections import Counter
from http.client import HTTPConnection
from itertools import accumulate, groupby, product
from typing import Any, NamedTuple

import grpc
import pyarrow as pa
from google.protobuf import wrappers_pb2  # type: ignore[import-untyped, unused-ignore]

STORE = "/parca.profilestore.v1alpha1.ProfileStoreService/"
PERIOD = 10**9 // 19
TYPE_COLUMNS = ["producer", "sample_type", "sample_unit", "period_type", "period_unit", "temporality"]
CPU = ("parca_agent", "samples", "count", "cpu", "nanoseconds", "delta")
# The stored types of each, with their factors.
TYPES: dict[tuple[str | None, ...], dict[str, int]] = {
    CPU: {"process_cpu:samples:count:cpu:nanoseconds": 1, "process_cpu:cpu:nanoseconds:cpu:nanoseconds": PERIOD},
    ("parca_agent", "wallclock", "nanoseconds", "samples", "count", "delta"): {"wallclock:wallclock:nanoseconds:samples:count": 1},
    ("memory", "inuse_space", "bytes", "space", "bytes", None): {"memory:inuse_space:bytes:space:bytes": 1},
}
# The functions at each address, the innermost first. Native code has none.
LOCATIONS = [[], ["main"], ["a_function_with_a_long_name"], [], ["inlined", "größe"]]
FUNCTIONS = [name for names in LOCATIONS for name in names]
STACKS = [[2, 1], [0, 4, 1], [], [3], [2, 2, 2, 3, 1]]


class Sample(NamedTuple):
    labels: dict[str, str]
    kind: tuple[str | None, ...]
    stack: int
    value: int
    time_ns: int


def generate(node: str, count: int) -> list[Sample]:
    rng, start = random.Random(node), time.time_ns() - 60 * 10**9
    processes = [{"comm": "sshd"}, {"comm": "java", "namespace": "shop", "pod": "web-0", "container": "web"}]
    return [
        Sample(
            {**rng.choice(processes), "node": node, "cpu": rng.choice("01")},
            rng.choice([CPU, CPU, *TYPES]),
            rng.randrange(len(STACKS)),
            rng.randint(1, 3),
            start + n * PERIOD,
        )
        for n in range(count)
    ]


def keyed(keys: Any, values: Any) -> Any:
    return pa.DictionaryArray.from_arrays(pa.array(keys, pa.uint32()), values)


def dictionary(values: list[Any], kind: Any) -> Any:
    encoded = pa.array(values, kind).dictionary_encode()
    return keyed(encoded.indices.to_pylist(), encoded.dictionary)


def runs(values: list[Any], kind: Any, encode: Any = pa.array) -> Any:
    groups = [(value, len(list(same))) for value, same in groupby(values)]
    ends = pa.array(accumulate(size for _, size in groups), pa.int32())
    return pa.RunEndEncodedArray.from_arrays(ends, encode([value for value, _ in groups], kind))


def struct(**columns: Any) -> Any:
    return pa.StructArray.from_arrays(list(columns.values()), list(columns))


def offsets(lists: list[Any]) -> list[int]:
    return [0, *accumulate(map(len, lists))]


def nullable_lists(lists: list[Any], items: Any) -> Any:
    return pa.ListArray.from_arrays(offsets(lists), items, mask=pa.array([not one for one in lists]))


def stream(columns: dict[str, Any], version: str, compression: str | None) -> bytes:
    record, sink = pa.record_batch(columns, metadata={"parca_write_schema_version": version}), pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, record.schema, options=pa.ipc.IpcWriteOptions(compression=compression)) as writer:
        writer.write_batch(record)
    return bytes(sink.getvalue())


def labels(samples: list[Sample], kind: Any, prefix: str) -> dict[str, Any]:
    names = sorted({name for sample in samples for name in sample.labels})
    return {prefix + name: runs([s.labels.get(name) for s in samples], kind, dictionary) for name in names}


def samples_v1(samples: list[Sample]) -> dict[str, Any]:
    return {
        **labels(samples, pa.binary(), "labels."),
        "stacktrace_id": runs([bytes([s.stack] * 16) for s in samples], pa.binary(), dictionary),
        "value": pa.array([s.value for s in samples]),
        **{name: runs([s.kind[at] for s in samples], pa.binary(), dictionary) for at, name in enumerate(TYPE_COLUMNS)},
        "period": runs([PERIOD] * len(samples), pa.int64()),
        "duration": runs([10**9] * len(samples), pa.int64()),
        "timestamp": runs([s.time_ns for s in samples], pa.int64()),
    }


def stacks_v1(ids: list[bytes]) -> dict[str, Any]:
    stacks = [STACKS[one[0]] for one in ids]
    addresses = [address for stack in stacks for address in stack]
    names = [name for address in addresses for name in LOCATIONS[address]]
    lines = struct(
        line=pa.array([7] * len(names)),
        function_name=dictionary(names, pa.binary()),
        function_system_name=dictionary([""] * len(names), pa.binary()),
        function_filename=runs(["a.py"] * len(names), pa.binary(), dictionary),
    )
    locations = struct(
        address=pa.array(addresses, pa.uint64()),
        mapping_file=runs([None if LOCATIONS[at] else "libc.so.6" for at in addresses], pa.binary(), dictionary),
        lines=nullable_lists([LOCATIONS[at] for at in addresses], lines),
    )
    return {"stacktrace_id": pa.array(ids), "is_complete": pa.array([True] * len(ids)), "locations": nullable_lists(stacks, locations)}


def samples_v2(samples: list[Sample]) -> dict[str, Any]:
    count = len(FUNCTIONS)
    functions = struct(system_name=pa.array(FUNCTIONS, pa.string_view()), filename=dictionary(["a.py"] * count, pa.string()))
    lines = struct(line=pa.array([7] * count, pa.uint64()), function=keyed(range(count), functions))
    is_native = pa.array([not names for names in LOCATIONS])
    locations = struct(
        address=pa.array(range(len(LOCATIONS)), pa.uint64()),
        mapping_file=dictionary([None if names else "libc.so.6" for names in LOCATIONS], pa.string()),
        lines=pa.ListViewArray.from_arrays(offsets(LOCATIONS)[:-1], [len(names) for names in LOCATIONS], lines, mask=is_native),
    )
    frames = keyed([address for stack in STACKS for address in stack], locations)
    starts, sizes = [offsets(STACKS)[s.stack] for s in samples], [len(STACKS[s.stack]) for s in samples]
    return {
        "labels": struct(**labels(samples, pa.string(), "")),
        "stacktrace": pa.ListViewArray.from_arrays(starts, sizes, frames),
        "stacktrace_id": pa.array([bytes([s.stack] * 16) for s in samples], pa.uuid()),
        "value": pa.array([s.value for s in samples]),
        **{name: runs([s.kind[at] for s in samples], pa.string()) for at, name in enumerate(TYPE_COLUMNS)},
        "period": runs([PERIOD] * len(samples), pa.int64()),
        "duration": runs([10**9] * len(samples), pa.uint64()),
        "timestamp": pa.array([s.time_ns for s in samples], pa.timestamp("ns", "UTC")),
    }


def message(record: bytes) -> bytes:
    """Each of the messages has its record in field 1."""
    return bytes(wrappers_pb2.BytesValue(value=record).SerializeToString())


def write(channel: Any, record: bytes, stacks: Any = stacks_v1) -> None:
    """Like the agent, it closes its side only after the status."""
    requests: queue.Queue[bytes | None] = queue.Queue()
    requests.put(message(record))
    try:
        for response in channel.stream_stream(STORE + "Write")(iter(requests.get, None), timeout=120):
            if response:
                wanted = pa.ipc.open_stream(wrappers_pb2.BytesValue.FromString(response).value).read_next_batch()
                assert (wanted.schema.names, wanted.schema.types) == (["stacktrace_id"], [pa.binary()])
                requests.put(stacks and message(stream(stacks(wanted[0].to_pylist()[::-1]), "v1", None)))
    finally:
        requests.put(None)


def write_arrow(channel: Any, record: bytes) -> None:
    channel.unary_unary(STORE + "WriteArrow")(message(record), timeout=120)


def expected(samples: list[Sample]) -> Counter[str]:
    totals: Counter[str] = Counter()
    for s in samples:
        names = [name for at in STACKS[s.stack] for name in LOCATIONS[at] or [f"libc.so.6+{at:#x}"]]
        place = [s.labels.get(name, "") for name in ["node", "namespace", "pod", "container", "cpu"]]
        for kind, factor in TYPES[s.kind].items():
            totals["|".join([*place, s.labels.get("container", "sshd"), kind, ";".join(names[::-1])])] += s.value * factor
    return totals


def stored(address: str) -> dict[str, int]:
    parts = ["node", "namespace", "pod", "container", "labels['cpu']", "service_name", "profile_type", "array_to_string(stack, ';')"]
    key = ", '|', ".join(parts)
    connection = HTTPConnection(address)
    connection.request("POST", "/api/v1/sql", f"SELECT concat({key}) AS k, sum(value) AS v FROM profiles GROUP BY 1")
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return {row["k"]: row["v"] for row in json.load(response)}


def rejects(cause: str, send: Any, *args: Any) -> None:
    try:
        send(*args)
    except grpc.RpcError as error:
        assert cause in error.details(), error
    else:
        raise AssertionError(f"accepted despite: {cause}")


def check_bad_input(channel: Any) -> None:
    samples = generate("bad", 20)
    for send, columns in [(write, samples_v1(samples)), (write_arrow, samples_v2(samples))]:
        rejects("invalid Arrow stream", send, channel, b"text")
        rejects("truncated", send, channel, stream(columns, "v1", None)[:-30])
        rejects("expected v1 or v2", send, channel, stream(columns, "v9", None))
        rejects('"value" must hold integers', send, channel, stream({**columns, "value": ["1"] * 20}, "v1", None))
        rejects("max_request_bytes", send, channel, stream({**columns, "x": [bytes(1 << 17)] * 20}, "v1", "lz4"))
        rejects("max_request_bytes", send, channel, bytes(2 << 20))
    record = stream(samples_v1(samples), "v1", None)
    rejects("no stacks followed", write_arrow, channel, record)
    rejects("no stacks followed", write, channel, record, None)
    rejects('"locations" is missing', write, channel, record, lambda ids: {"stacktrace_id": ids})


def main(addresses: list[str]) -> None:
    sent: list[Sample] = []
    ways: list[Any] = [("v1", samples_v1, write), ("v2", samples_v2, write_arrow), ("v2", samples_v2, write)]
    for address, of_grpc in product(addresses, [None, grpc.Compression.Gzip]):
        with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)], of_grpc) as channel:
            for (version, columns, send), compression in product(ways, [None, "lz4", "zstd"]):
                samples = generate(f"node-{len(sent)}", 250)
                sent += samples
                # A retry counts once.
                for _ in range(2):
                    send(channel, stream(columns(samples), version, compression))
            check_bad_input(channel)
            offer = channel.unary_unary("/parca.debuginfo.v1alpha1.DebuginfoService/ShouldInitiateUpload")
            assert not wrappers_pb2.BoolValue.FromString(offer(message(b"build id"))).value
    difference = stored(addresses[0]).items() ^ expected(sent).items()
    assert not difference, sorted(difference)[:20]


if __name__ == "__main__":
    main(sys.argv[1:])
