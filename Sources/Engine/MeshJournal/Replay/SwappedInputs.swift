/// Tells branches that have swapped their inputs from an input that only holds the time or a random id.
///
/// A replay tolerates the latter. After a swap it would give one item the result of another, and execute that one twice.
package struct SwappedInputs: Sendable {
    private static let countMax = 1_024
    /// The keys of the steps whose input has differed, by the recorded input and by the new one.
    private var recorded: [[String?]: String] = [:]
    private var asked: [[String?]: String] = [:]

    var isEmpty: Bool { self.recorded.isEmpty }

    /// - Parameter known: what the journal has under the step's key.
    package mutating func stall(at start: StepStart, known: StepStart?) -> RunStall? {
        guard known?.digest != start.digest, known?.copy == nil, known != nil || !self.recorded.isEmpty else {
            return nil
        }
        if let stall = Self.stall(self.recorded[[start.name, start.digest]], takenBy: start.key) { return stall }
        guard let known, self.recorded.count < Self.countMax else { return nil }
        self.recorded[[known.name, known.digest]] = start.key
        self.asked[[start.name, start.digest]] = start.key
        return Self.stall(start.key, takenBy: self.asked[[known.name, known.digest]])
    }

    private static func stall(_ key: String?, takenBy other: String?) -> RunStall? {
        guard let key, let other, StepKey.branch(of: key) != StepKey.branch(of: other) else { return nil }
        return RunStall(at: key, "the replay gives step \(other) the input with which step \(key) was recorded")
    }
}
