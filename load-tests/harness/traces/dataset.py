"""Writes and reads the data directory.

bodies.bin holds each request as its length (little-endian u32) and its body. facts.json holds totals and the right answers.
"""
import collections
import json
import statistics
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path

from harness.traces.otlp import batches, encode_body
from harness.traces.queries import SEARCHES, Facts
from harness.traces.workload import SECOND, SERVER, WINDOW_SECONDS, Shop, Span


def generate(data: Path, min_spans: int, seed: int, end: int) -> Facts:
    """Writes both files, and returns the facts without the sample of trace ids."""
    shop, truth = Shop(seed), dict.fromkeys(SEARCHES, 0)
    user = shop.users[500].id
    sizes: list[tuple[str, int]] = []
    widths: collections.Counter[int] = collections.Counter()
    names: set[str] = set()
    pods: set[str] = set()

    def counted(traces: Iterable[list[Span]]) -> Iterator[list[Span]]:
        for trace in traces:
            sizes.append((trace[0].trace_id.hex(), len(trace)))
            widths.update(len(span.attributes) + len(span.pod.resource) for span in trace)
            names.update(span.name for span in trace if span.kind == SERVER)
            pods.update(span.pod.name for span in trace)
            for name, search in SEARCHES.items():
                truth[name] += sum(search.test(span, user) for span in trace) >= search.min_spans
            yield trace

    data.mkdir(parents=True, exist_ok=True)
    size = 0
    with open(data / 'bodies.bin', 'wb') as out:
        for body in map(encode_body, batches(counted(shop.traces(min_spans, (end - WINDOW_SECONDS) * SECOND)))):
            out.write(struct.pack('<I', len(body)))
            size += out.write(body)
    spans = widths.total()
    facts = {'start': end - WINDOW_SECONDS, 'end': end, 'spans': spans, 'traces': len(sizes), 'bytes': size, 'user': user,
             'attributes_min_mean_max': [min(widths), round(statistics.fmean(widths.elements()), 1), max(widths)],
             'truth': {**truth, 'rate by service': spans, 'p99 by name': len(names), 'tag values': len(pods)}}
    (data / 'facts.json').write_text(json.dumps({**facts, 'ids': shop.rng.sample(sizes, min(200, len(sizes)))}))
    return facts


def bodies(data: Path) -> Iterator[bytes]:
    return framed(data / 'bodies.bin')


def framed(path: Path) -> Iterator[bytes]:
    with open(path, 'rb') as file:
        while header := file.read(4):
            yield file.read(struct.unpack('<I', header)[0])


def read_facts(data: Path) -> Facts:
    return dict(json.loads((data / 'facts.json').read_text()))
