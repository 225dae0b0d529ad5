internal import MeshJournal
internal import MeshRuns

/// What the body of a step returns: a value, and its changes to files. The step's end records both, or neither.
package struct StepResult<Value> {
    package var value: Value
    var files = FileChanges()

    package init(_ value: Value) { self.value = value }

    /// The same changes with another value.
    package func map<Other>(_ transform: (Value) throws -> Other) rethrows -> StepResult<Other> {
        var other = StepResult<Other>(try transform(self.value))
        other.files = self.files
        return other
    }
}

extension StepResult: Sendable where Value: Sendable {}

/// What a step has done to its run's workspace, as the fields of its `StepEnd`.
struct FileChanges: Sendable {
    var findings: Findings?
}
