/// Why bytes from outside were refused: a stable code, which metrics count by, and the offset where reading stopped.
public struct WireError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable, CaseIterable {
        case truncated, trailingBytes, tooLong, unknownKind, unsupportedVersion, invalidText, invalidValue
    }
    public var code: Code
    public var offset: Int

    public init(_ code: Code, at offset: Int) {
        self.code = code
        self.offset = offset
    }

    public var description: String { "\(self.code.rawValue) at byte \(self.offset)" }
}
