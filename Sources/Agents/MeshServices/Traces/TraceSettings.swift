internal import MeshAPI
internal import MeshJournal
internal import MeshModels
internal import MeshSupport

/// How spans are exported, from the standard `OTEL_*` variables (docs/guides/observability.md).
package struct TraceSettings: Sendable {
    var endpoint: Endpoint
    var isJSON: Bool
    var headers: [String: String]
    var resource: [String: String]
    var sampler = TraceSampler()
    var capturesContent: Bool
    var timeout: Duration
    var delay: Duration
    var queueMax: Int
    var batchMax: Int

    /// Nil unless an endpoint or the exporter `otlp` is named. Throws an `AgentError` that names an invalid variable.
    ///
    /// - Parameter resource: the attributes of this node, which the variables may override.
    package init?(environment: [String: String], resource: [String: String]) throws {
        let variables = Variables(environment)
        let exporters = variables["OTEL_TRACES_EXPORTER"]?.value.lowercased().split(separator: ",").map(trimmed)
        guard variables["OTEL_SDK_DISABLED"]?.value.lowercased() != "true", exporters?.contains("otlp") != false,
            exporters != nil || variables.exporter("ENDPOINT") != nil
        else { return nil }

        let address = variables.exporter("ENDPOINT") ?? Variable(name: "", value: "http://localhost:4318")
        guard let endpoint = try? Endpoint(address.value) else {
            throw address.invalid("a URL without credentials, such as http://127.0.0.1:4318")
        }
        self.endpoint = address.name.contains("TRACES") ? endpoint : endpoint.appending("/v1/traces")
        let format = variables.exporter("PROTOCOL")
        if let format, !["http/protobuf", "http/json"].contains(format.value) {
            throw format.invalid("http/protobuf or http/json")
        }
        self.isJSON = format?.value == "http/json"
        self.headers = try variables.exporter("HEADERS")?.headers() ?? [:]
        self.resource = try resource.merging(variables["OTEL_RESOURCE_ATTRIBUTES"]?.pairs() ?? [:]) { $1 }
        if let name = variables["OTEL_SERVICE_NAME"] { self.resource["service.name"] = name.value }
        let content = variables["OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT"]?.value.lowercased()
        self.capturesContent = ["true", "span_only", "span_and_event"].contains(content)
        self.timeout = .milliseconds(try variables.exporter("TIMEOUT")?.count() ?? 10_000)
        self.delay = .milliseconds(try variables["OTEL_BSP_SCHEDULE_DELAY"]?.count() ?? 5_000)
        self.queueMax = try variables["OTEL_BSP_MAX_QUEUE_SIZE"]?.count() ?? 2_048
        self.batchMax = min(self.queueMax, try variables["OTEL_BSP_MAX_EXPORT_BATCH_SIZE"]?.count() ?? 512)

        guard let sampler = variables["OTEL_TRACES_SAMPLER"] else { return }
        let name = sampler.value.lowercased()
        self.sampler.followsParent = name.hasPrefix("parentbased_")
        switch name.dropFirst(self.sampler.followsParent ? "parentbased_".count : 0) {
        case "always_on": break
        case "always_off": self.sampler.ratio = 0
        case "traceidratio": self.sampler.ratio = try variables["OTEL_TRACES_SAMPLER_ARG"]?.ratio() ?? 1
        default: throw sampler.invalid("always_on, always_off or traceidratio, optionally after parentbased_")
        }
    }
}

private struct Variables {
    let environment: [String: String]

    init(_ environment: [String: String]) { self.environment = environment }

    /// An empty variable counts as unset.
    subscript(name: String) -> Variable? {
        let value = trimmed((self.environment[name] ?? "")[...])
        return value.isEmpty ? nil : Variable(name: name, value: value)
    }

    func exporter(_ option: String) -> Variable? {
        self["OTEL_EXPORTER_OTLP_TRACES_" + option] ?? self["OTEL_EXPORTER_OTLP_" + option]
    }
}

private struct Variable {
    var name: String
    var value: String

    /// The value is not repeated, since it may hold a secret.
    func invalid(_ expected: String) -> AgentError {
        AgentError(.invalidArgument, "\(self.name) must be \(expected)")
    }

    func count() throws(AgentError) -> Int {
        guard let count = Int(self.value), (1...10_000_000).contains(count) else {
            throw self.invalid("a whole number from 1 to 10000000")
        }
        return count
    }

    func ratio() throws(AgentError) -> Double {
        guard let ratio = Double(self.value), (0...1).contains(ratio) else { throw self.invalid("from 0 to 1") }
        return ratio
    }

    func pairs() throws(AgentError) -> [String: String] {
        var pairs: [String: String] = [:]
        for pair in self.value.split(separator: ",") {
            let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(trimmed)
            guard parts.count == 2, !parts[0].isEmpty, let value = percentDecoded(parts[1]) else {
                throw self.invalid("a list such as a=1,b=2, with percent-encoded values")
            }
            pairs[parts[0]] = value
        }
        return pairs
    }

    func headers() throws(AgentError) -> [String: String] {
        let pairs = try self.pairs()
        for (name, value) in pairs {
            guard name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }),
                value.utf8.allSatisfy({ (0x20..<0x7F).contains($0) })
            else { throw self.invalid("a list of header names with values in printable ASCII") }
        }
        return pairs
    }
}

private func trimmed(_ text: Substring) -> String {
    String(text.drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed())
}
