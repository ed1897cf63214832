"""Sends a span, a histogram and a log record over gRPC and over HTTP to the address in argv, then bad gRPC calls."""

import importlib
import os
import sys
from typing import Any

os.environ.update(no_proxy="*", no_grpc_proxy="127.0.0.1", OTEL_EXPORTER_OTLP_COMPRESSION="gzip")
os.environ.update(OTEL_EXPORTER_OTLP_ENDPOINT=f"http://{sys.argv[1]}", OTEL_EXPORTER_OTLP_TIMEOUT="100")


def load(name: str) -> Any:
    return importlib.import_module(f"opentelemetry.{name}")


for transport in ["exporter.otlp.proto.grpc", "exporter.otlp.proto.http"]:
    traces = load("sdk.trace").TracerProvider()
    exporter = load(f"{transport}.trace_exporter").OTLPSpanExporter()
    traces.add_span_processor(load("sdk.trace.export").SimpleSpanProcessor(exporter))
    # It exceeds the windows of HTTP/2, also when compressed.
    traces.get_tracer("test").start_span("work", attributes={"large": os.urandom(1 << 20).hex()}).end()

    exporter = load(f"{transport}.metric_exporter").OTLPMetricExporter()
    reader = load("sdk.metrics.export").PeriodicExportingMetricReader(exporter, export_interval_millis=1e7)
    metrics = load("sdk.metrics").MeterProvider(metric_readers=[reader])
    metrics.get_meter("test").create_histogram("latency").record(3)
    metrics.shutdown()

    logs = load("sdk._logs").LoggerProvider()
    exporter = load(f"{transport}._log_exporter").OTLPLogExporter()
    logs.add_log_record_processor(load("sdk._logs.export").SimpleLogRecordProcessor(exporter))
    logs.get_logger("test").emit(body="hello")

grpc = importlib.import_module("grpc")
service = "/opentelemetry.proto.collector.trace.v1.TraceService"
for method, message, code in [
    ("Export", b"\x0a\x09", "INVALID_ARGUMENT"),
    ("Export", bytes(65 << 20), "RESOURCE_EXHAUSTED"),
    ("Other", b"", "UNIMPLEMENTED"),
]:
    error = grpc.insecure_channel(sys.argv[1]).unary_unary(f"{service}/{method}").future(message).exception()
    assert error.code().name == code, error
