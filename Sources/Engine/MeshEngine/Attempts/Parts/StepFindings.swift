internal import MeshJournal
internal import MeshRuns

/// The findings of the steps that an attempt has executed.
struct StepFindings {
    private(set) var byKey: [String: Findings] = [:]

    mutating func record(_ findings: Findings?, at key: String) { self.byKey[key] = findings }

    /// The findings for the step's end. Those that its body has recorded replace those of its result.
    mutating func end(_ key: String, returning findings: Findings?) -> Findings? {
        self.byKey[key] = self.byKey[key] ?? findings
        return self.byKey[key]
    }
}
