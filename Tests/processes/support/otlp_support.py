"""An OTLP/HTTP collector that decodes with the official opentelemetry-proto package."""

import base64
import http.server
import json
import threading
import time
from dataclasses import dataclass

from google.protobuf import json_format
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from support import wait_until


@dataclass
class Span:
    trace: str
    id: str
    parent: str
    name: str
    attributes: dict
    resource: dict
    proto: object


def value_of(value):
    field = value.WhichOneof("value")
    return [value_of(each) for each in value.array_value.values] if field == "array_value" else getattr(value, field)


def with_base64_ids(value):
    """OTLP writes ids in hexadecimal, where protobuf's JSON has base64."""
    for name in {"traceId", "spanId", "parentSpanId"} & set(value):
        value[name] = base64.b64encode(bytes.fromhex(value[name])).decode()
    return value


def decode(body, content_type):
    """Fails on any field that the schema does not have."""
    if content_type == "application/json":
        request = json_format.ParseDict(json.loads(body, object_hook=with_base64_ids), ExportTraceServiceRequest())
    else:
        assert content_type == "application/x-protobuf", content_type
        request = ExportTraceServiceRequest.FromString(body)
        size = request.ByteSize()
        request.DiscardUnknownFields()
        assert request.ByteSize() == size, "the request has unknown fields"
    for group in request.resource_spans:
        resource = {each.key: value_of(each.value) for each in group.resource.attributes}
        for span in (span for scope in group.scope_spans for span in scope.spans):
            attributes = {each.key: value_of(each.value) for each in span.attributes}
            ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
            yield Span(*ids, span.name, attributes, resource, span)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        spans = list(decode(body, self.headers["Content-Type"]))
        status, headers, answer = self.server.answers.pop(0) if self.server.answers else (200, {}, b"")
        self.server.requests.append((time.monotonic(), self.path, self.headers, body))
        if status == 200:
            self.server.spans += spans
        self.send_response(status)
        for name, value in {"Content-Length": len(answer), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(answer)


class Collector(http.server.ThreadingHTTPServer):
    """Gives the `answers` (status, headers, body) in order, and then accepts everything."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.spans, self.requests, self.answers = [], [], []
        self.environment = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{self.server_port}",
            "OTEL_BSP_SCHEDULE_DELAY": "10",
        }
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def trace(self, trace, count):
        """The spans of a trace in the order of their start, once there are at least `count`."""

        def spans():
            found = [span for span in self.spans if span.trace == trace]
            return len(found) >= count and sorted(found, key=lambda span: span.proto.start_time_unix_nano)

        return wait_until(f"trace {trace} has {count} spans", spans)

    def close(self):
        self.shutdown()
        self.server_close()
