internal import MeshRuns

/// A run's place in a trace. This is a stored format, like `JournalEntry`.
///
/// Span ids are derived from the run and the step's key, so every attempt on every node uses the same ones.
package struct RunTrace: Codable, Hashable, Sendable {
    package var id: String
    /// The span of the caller.
    package var parent: String?
    /// The run's own span. Nil if tracing is off, and the caller's context is only passed on.
    package var span: String?
    package var isSampled: Bool

    private enum CodingKeys: String, CodingKey { case id, parent, span, isSampled }

    /// Nil if tracing is off and the caller has no trace. A new trace has the id of its first run.
    package init?(run: String, created: UInt64, continuing traceparent: String?, sampler: TraceSampler?) {
        let fields = traceparent?.split(separator: "-").map(String.init) ?? []
        var isParentSampled: Bool?
        if fields.map(\.utf8.count) == [2, 32, 16, 2], let flags = UInt8(fields[3], radix: 16) {
            self.id = fields[1]
            self.parent = fields[2]
            isParentSampled = flags & 1 == 1
        } else if sampler != nil {
            self.id = run.utf8.count == 32 && run.allSatisfy("0123456789abcdef".contains) ? run : digest(run)
        } else {
            return nil
        }
        self.span = sampler == nil ? nil : String(digest(run, String(created)).prefix(16))
        self.isSampled = sampler?.samples(self.id, parent: isParentSampled) ?? isParentSampled ?? false
    }

    /// The id of a step's span, or of the run's own.
    package func span(of step: String?) -> String? {
        guard let span = self.span, let step else { return self.span }
        return String(digest(span, step).prefix(16))
    }

    /// The W3C context for the requests of a step, or for the run's children and its worker.
    package func traceparent(of step: String? = nil) -> String? {
        (self.span(of: step) ?? self.parent).map { "00-\(self.id)-\($0)-\(self.isSampled ? "01" : "00")" }
    }
}

/// Decides which traces are exported. Every node decides alike, since the decision depends only on the trace.
package struct TraceSampler: Hashable, Sendable {
    package var ratio = 1.0
    package var followsParent = true

    package init(ratio: Double = 1, followsParent: Bool = true) {
        self.ratio = ratio
        self.followsParent = followsParent
    }

    func samples(_ trace: String, parent: Bool?) -> Bool {
        if self.followsParent, let parent { return parent }
        // W3C Trace Context asks for randomness in the last 56 bits of an id.
        return self.ratio >= 1 || Double(UInt64(trace.suffix(14), radix: 16) ?? 0) < self.ratio * 0x1p56
    }
}
