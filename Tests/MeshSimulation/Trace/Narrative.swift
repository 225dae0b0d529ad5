/// What happened, for people: kept only when somebody reads along, and never without end.
public struct Narrative: Sendable {
    private static let linesMax = 100_000

    public let isOn: Bool
    public private(set) var lines: [String] = []

    init(isOn: Bool) { self.isOn = isOn }

    public mutating func add(_ line: @autoclosure () -> String) {
        if self.isOn, self.lines.count < Self.linesMax { self.lines.append(line()) }
    }

    public mutating func drain() -> [String] {
        defer { self.lines = [] }
        return self.lines
    }
}
