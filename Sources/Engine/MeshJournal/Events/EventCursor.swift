package import MeshCore

/// How far a reader has come in the events of a run and its open children.
///
/// As text, runs are separated by `_`. Each is `ID.ENTRIES`, followed by `~STEP.ITEM.BYTES` for each step that is streaming.
package struct EventCursor: Equatable, Sendable {
    package struct Run: Equatable, Sendable {
        /// Journal entries whose events were delivered.
        package var entries = 0
        /// By the journal index of the step's start, which identifies one execution of it.
        package var steps: [Int: Step] = [:]
    }

    package struct Step: Equatable, Sendable {
        /// The position of the next item in the `LiveStep`.
        package var item = 0
        /// The length of the text that was delivered and not withdrawn.
        package var bytes = 0

        package init(item: Int = 0, bytes: Int = 0) {
            self.item = item
            self.bytes = bytes
        }
    }

    private static let idLength = 10
    private var runs: [Substring: Run] = [:]

    package init() {}

    package init(_ text: String, of id: String) throws(MeshError) {
        let invalid = MeshError(
            .invalidArgument, "'\(text.prefix(64))' is not the id of an event of run \(id)",
            hint: "send the id of the last event that you received, or none to start from the beginning")
        for part in text.split(separator: "_") {
            let groups = part.split(separator: "~").map { $0.split(separator: ".") }
            guard let head = groups.first, head.count == 2, let entries = UInt32(head[1]) else { throw invalid }
            var run = Run(entries: Int(entries))
            for group in groups.dropFirst() {
                let numbers = group.compactMap { UInt32($0).map(Int.init) }
                guard numbers.count == 3 else { throw invalid }
                run.steps[numbers[0]] = Step(item: numbers[1], bytes: numbers[2])
            }
            self.runs[head[0]] = run
        }
        guard self.runs[id.prefix(Self.idLength)] != nil else { throw invalid }
    }

    package subscript(id: String) -> Run {
        get { self.runs[id.prefix(Self.idLength)] ?? Run() }
        set { self.runs[id.prefix(Self.idLength)] = newValue }
    }

    package mutating func remove(_ id: String) { self.runs[id.prefix(Self.idLength)] = nil }

    package var text: String {
        self.runs.sorted { $0.key < $1.key }.map { id, run in
            run.steps.sorted { $0.key < $1.key }.reduce("\(id).\(run.entries)") {
                $0 + "~\($1.key).\($1.value.item).\($1.value.bytes)"
            }
        }.joined(separator: "_")
    }
}
