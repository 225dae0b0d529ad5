// Keys of the definition table. An Actor's key is its name; other kinds have `set/name`.
extension ActorDefinition {
    public static let specBytesMax = 128 << 10
    /// The kind of every definition without a prefixed key.
    public static let actorKind = "Actor"

    /// `Actor`, or the handler's kind if the key is prefixed.
    public var kind: String {
        guard case .named(let kind, _) = self.handler, Self.isPrefixedKey(self.name) else { return Self.actorKind }
        return kind
    }

    /// Whether a layer above the mesh installs the handler. Such a definition has a stored form of its own.
    public var needsExtensions: Bool { if case .named = self.handler { true } else { false } }

    /// 1 to 63 of `[A-Za-z0-9_.-]`, beginning with a letter or a digit.
    public static func isDottedName(_ name: String) -> Bool {
        func isAlphanumeric(_ byte: UInt8) -> Bool {
            UInt8(ascii: "a")...UInt8(ascii: "z") ~= byte || UInt8(ascii: "A")...UInt8(ascii: "Z") ~= byte
                || UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte
        }
        guard let first = name.utf8.first, isAlphanumeric(first), name.utf8.count <= Self.nameBytesMax else {
            return false
        }
        return name.utf8.allSatisfy { isAlphanumeric($0) || "_.-".utf8.contains($0) }
    }

    /// `set/name`, where `set` is a plain name and `name` a dotted one.
    public static func isPrefixedKey(_ key: String) -> Bool {
        guard let (set, name) = Self.split(key) else { return false }
        return Self.isName(set) && Self.isDottedName(name)
    }

    public static func isKey(_ key: String) -> Bool { Self.isName(key) || Self.isPrefixedKey(key) }

    /// The key without its prefix.
    public static func name(inKey key: String) -> String { Self.split(key)?.name ?? key }

    private static func split(_ key: String) -> (set: String, name: String)? {
        guard let slash = key.utf8.firstIndex(of: UInt8(ascii: "/")) else { return nil }
        return (
            String(decoding: key.utf8[..<slash], as: UTF8.self),
            String(decoding: key.utf8[slash...].dropFirst(), as: UTF8.self)
        )
    }
}
