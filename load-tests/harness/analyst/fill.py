"""Sends seeded spans, lines and samples to Sextant, and writes the lines and samples as Parquet for DuckDB."""
import collections
import csv
import gzip
import json
import time
import urllib.error
import urllib.request
from pathlib import Path

import duckdb

from harness import launch, remote_write
from harness.traces.otlp import batches, encode_body
from harness.traces.workload import MS, SECOND, WINDOW_SECONDS, Shop, Span

RETRIES = 120
SCRAPE_SECONDS = 5


def post(url: str, body: bytes, content_type: str) -> None:
    for _ in range(RETRIES):
        try:
            urllib.request.urlopen(urllib.request.Request(url, body, {'Content-Type': content_type}), timeout=3600).close()
            return
        except urllib.error.HTTPError as error:
            if error.code not in (429, 503):
                raise SystemExit(f'{url}: {error.code} {error.read(300)!r}') from error
            time.sleep(1)
    raise SystemExit(f'{url}: refused {RETRIES} times')


def line_of(span: Span) -> str:
    return json.dumps({'level': 'error' if span.error else 'info', 'msg': span.error or f'finished {span.name}', 'took': (span.end - span.start) // MS,
                       'user': {'id': f'u{int.from_bytes(span.trace_id) % 1000}'}, 'span': span.id.hex()}, separators=(',', ':'))


def to_parquet(source: Path, names: list[str], select: str) -> None:
    duckdb.execute(f"""COPY (SELECT make_timestamptz(ns::BIGINT // 1000) AS time, pod, {select}
        FROM read_csv('{source}', header = false, delim = ',', quote = '"', all_varchar = true, names = {['ns', 'pod', *names]}))
        TO '{source.with_suffix('.parquet')}' (COMPRESSION zstd)""")
    source.unlink()


def fill(sextant: launch.Sextant, data: Path, spans: int) -> None:
    shop, start = Shop(1), int(time.time()) // 60 * 60 - WINDOW_SECONDS
    with gzip.open(data / 'logs.gz', 'wt', compresslevel=1) as file:
        copy = csv.writer(file)
        for batch in batches(shop.traces(spans, start * SECOND)):
            post(sextant.otlp_url, encode_body(batch), 'application/x-protobuf')
            streams = collections.defaultdict(list)
            for span in batch:
                line, trace_id = line_of(span), span.trace_id.hex()
                streams[span.pod.name, span.pod.service].append([str(span.end), line, {'trace_id': trace_id}])
                copy.writerow([span.end, span.pod.name, span.pod.service, line, trace_id])
            body = [{'stream': {'pod': pod, 'service_name': service}, 'values': lines} for (pod, service), lines in streams.items()]
            post(f'{sextant.url}/loki/api/v1/push', json.dumps({'streams': body}).encode(), 'application/json')
    with gzip.open(data / 'samples.gz', 'wt', compresslevel=1) as file:
        for pod in (pod.name for pods in shop.pods.values() for pod in pods):
            values = [(at, float(shop.below(1 << 30))) for at in range(start, start + WINDOW_SECONDS, SCRAPE_SECONDS)]
            remote_write.send([sextant.url], [({'__name__': 'memory_bytes', 'pod': pod}, remote_write.samples(values))])
            csv.writer(file).writerows((at * SECOND, pod, value) for at, value in values)
    post(f'{sextant.url}/api/v1/admin/flush?compact=true', b'', 'text/plain')
    to_parquet(data / 'logs.gz', ['service_name', 'line', 'id'], 'service_name, line, unhex(id) AS line_trace_id')
    to_parquet(data / 'samples.gz', ['value'], "'memory_bytes' AS name, value::DOUBLE AS value")
