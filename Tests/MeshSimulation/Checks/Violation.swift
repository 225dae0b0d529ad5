/// An invariant that did not hold: which, when, for whom, and what was seen.
public struct Violation: Error, Hashable, Sendable, CustomStringConvertible {
    public var check: String
    public var at: VirtualTime
    public var host: Int?
    public var text: String

    init(_ check: String, at: VirtualTime, host: Int? = nil, _ text: String) {
        self.check = check
        self.at = at
        self.host = host
        self.text = text
    }

    public var description: String {
        "\(self.check) broken at \(self.at)\(self.host.map { " on host \($0)" } ?? ""): \(self.text)"
    }
}
