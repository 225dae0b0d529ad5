internal import MeshAPI
internal import MeshRunActors

/// The messages of OTLP's trace service (opentelemetry-proto, `trace.proto`), as protobuf or as JSON.
enum OTLP {
    /// A field of a message, with its number for protobuf and its name for JSON.
    private typealias Field = (number: UInt64, name: String, value: Value)

    private enum Value {
        case string(String)
        /// In hexadecimal.
        case id(String)
        case enumeration(Int)
        case integer(Int)
        case double(Double)
        case time(milliseconds: UInt64)
        case message([Field])
        case repeated([Value])
    }

    /// An `ExportTraceServiceRequest`.
    static func request(_ spans: [Span], resource: [String: String], isJSON: Bool) -> [UInt8] {
        let scope: [Field] = [
            (1, "scope", .message([(1, "name", .string("meshnode"))])), (2, "spans", .repeated(spans.map(self.span))),
        ]
        let group: [Field] = [
            (1, "resource", .message([(1, "attributes", self.attributes(resource.mapValues(JSONValue.string)))])),
            (2, "scopeSpans", .repeated([.message(scope)])),
        ]
        let field: Field = (1, "resourceSpans", .repeated([.message(group)]))
        if isJSON { return JSON.encode(self.json(.message([field]))) }
        var bytes: [UInt8] = []
        self.write(field.value, as: field.number, to: &bytes)
        return bytes
    }

    /// The `partial_success.rejected_spans` of an `ExportTraceServiceResponse`.
    static func rejectedSpans(in response: [UInt8], isJSON: Bool) -> Int {
        if isJSON {
            let count = (try? JSON.decode(JSONValue.self, from: response))?["partialSuccess"]?["rejectedSpans"]
            return max(0, count.flatMap { Int($0.text) } ?? 0)
        }
        var rest = response[...]
        func varint() -> Int {
            var value = 0
            var shift = 0
            while shift < 56, let byte = rest.popFirst() {
                value |= Int(byte & 0x7F) << shift
                if byte < 0x80 { break }
                shift += 7
            }
            return value
        }
        // Both are field 1 of their message, which encoders write first.
        return varint() == 0x0A && varint() > 0 && varint() == 0x08 ? varint() : 0
    }

    private static func span(_ span: Span) -> Value {
        var fields: [Field] = [(1, "traceId", .id(span.trace)), (2, "spanId", .id(span.id))]
        if let parent = span.parent { fields.append((4, "parentSpanId", .id(parent))) }
        fields.append((5, "name", .string(span.name)))
        fields.append((6, "kind", .enumeration(span.isClient ? 3 : 1)))
        fields.append((7, "startTimeUnixNano", .time(milliseconds: span.start)))
        fields.append((8, "endTimeUnixNano", .time(milliseconds: span.end)))
        fields.append((9, "attributes", self.attributes(span.attributes)))
        if let failure = span.failure {
            fields.append((15, "status", .message([(2, "message", .string(failure)), (3, "code", .enumeration(2))])))
        }
        return .message(fields)
    }

    private static func attributes(_ values: [String: JSONValue]) -> Value {
        .repeated(
            values.sorted { $0.key < $1.key }.map { name, value in
                .message([(1, "key", .string(name)), (2, "value", self.any(value, isCost: name.hasSuffix(".cost")))])
            })
    }

    /// A span that has passed through JSON has lost the difference between 0.0 and 0, so costs are converted back.
    private static func any(_ value: JSONValue, isCost: Bool = false) -> Value {
        switch value {
        case .integer(let number) where !isCost: .message([(3, "intValue", .integer(number))])
        case .integer, .number, .numeral: .message([(4, "doubleValue", .double(value.double ?? 0))])
        case .array(let values):
            .message([(5, "arrayValue", .message([(1, "values", .repeated(values.map { self.any($0) }))]))])
        default: .message([(1, "stringValue", .string(value.text))])
        }
    }

    private static func json(_ value: Value) -> JSONValue {
        switch value {
        case .string(let text), .id(let text): .string(text)
        case .enumeration(let number): .integer(number)
        case .integer(let number): .string(String(number))
        case .double(let number): .number(number)
        case .time(let milliseconds): .string(String(milliseconds &* 1_000_000))
        case .message(let fields): .object(Dictionary(fields.map { ($0.name, self.json($0.value)) }) { $1 })
        case .repeated(let values): .array(values.map(self.json))
        }
    }

    private static func write(_ value: Value, as number: UInt64, to bytes: inout [UInt8]) {
        func varint(_ value: UInt64) {
            var value = value
            while value >= 0x80 {
                bytes.append(UInt8(truncatingIfNeeded: value) | 0x80)
                value >>= 7
            }
            bytes.append(UInt8(value))
        }
        func fixed(_ value: UInt64) {
            varint(number << 3 | 1)
            for index in 0..<8 { bytes.append(UInt8(truncatingIfNeeded: value >> (8 * index))) }
        }
        func delimited(_ content: [UInt8]) {
            varint(number << 3 | 2)
            varint(UInt64(content.count))
            bytes += content
        }
        switch value {
        case .string(let text): delimited(Array(text.utf8))
        case .id(let text):
            let digits = text.map { UInt8($0.hexDigitValue ?? 0) }
            delimited((0..<digits.count / 2).map { digits[2 * $0] << 4 | digits[2 * $0 + 1] })
        case .enumeration(let integer), .integer(let integer):
            varint(number << 3)
            varint(UInt64(truncatingIfNeeded: integer))
        case .double(let double): fixed(double.bitPattern)
        case .time(let milliseconds): fixed(milliseconds &* 1_000_000)
        case .message(let fields):
            var content: [UInt8] = []
            for field in fields { self.write(field.value, as: field.number, to: &content) }
            delimited(content)
        case .repeated(let values): for value in values { self.write(value, as: number, to: &bytes) }
        }
    }
}
