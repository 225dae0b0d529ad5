/// Something that an operator should know of, and what to do about it.
public struct Warning: Hashable, Sendable, CustomStringConvertible {
    public var text: String
    public var fix: String
    /// Messages wait for it, or are lost.
    public var isGrave: Bool

    public init(_ text: String, fix: String, isGrave: Bool = false) {
        self.text = text
        self.fix = fix
        self.isGrave = isGrave
    }

    public var description: String { "\(self.text): \(self.fix)" }
}
