internal import FoundationEssentials
internal import Synchronization

/// The rule for every typed value that is carried or stored: its JSON decodes to the same value, or it is refused.
///
/// It compares stored properties by reflection, because a type's own `==` may look at no more than an id.
package struct ReadBack {
    /// The first place where a value differs from what its JSON decodes to. It names no values, which may be secret.
    package struct Loss: Error {
        fileprivate var path: [String] = []
        fileprivate var cause = "comes back changed"
        package fileprivate(set) var fix =
            "list the property in CodingKeys, make it a var if it has a default, and let its coding keep it exactly"

        package func message(about what: String) -> String {
            let place = self.path.isEmpty ? "it" : "'\(self.path.joined(separator: "."))'"
            return "\(what) does not survive its encoding: \(place) \(self.cause)"
        }
    }

    /// How the values of a type are compared.
    private enum Rule {
        /// By `==`. JSON carries such a value exactly.
        case plain
        case equality
        case form
        case properties
        /// An object of a library that holds no data, such as a lock.
        case ignored
    }

    /// The modules whose `==` can be trusted, and whose stored properties include caches.
    private static let libraries: Set<Substring> = [
        "Swift", "Dispatch", "Foundation", "FoundationEssentials", "FoundationInternationalization", "MeshAPI",
    ]
    private static let rules = Mutex<[ObjectIdentifier: Rule]>([:])

    /// The pairs of objects that have been compared, since objects may form cycles.
    private var visited: Set<[ObjectIdentifier]> = []
    /// Whether a text has come back trimmed, or in one case.
    private var hasTidiedText = false

    /// Compares a value with what `decode` makes of its JSON. A type that is not `Decodable` promises only its JSON.
    ///
    /// - Returns: whether the value cannot stand in for the decoded one: it refers to an instance of a class, or the
    ///   decoder has tidied a text.
    @discardableResult
    package static func check<Value>(_ value: Value, decode: (any Decodable.Type) throws -> Any) throws(Loss) -> Bool {
        guard Value.self != NoReply.self, self.rule(for: Value.self) != .plain,
            let type = Value.self as? any Decodable.Type
        else { return false }
        let read: Any
        do { read = try decode(type) } catch {
            throw Loss(cause: "cannot be decoded: \(error)", fix: "let init(from:) accept what encode(to:) writes")
        }
        var comparison = ReadBack()
        try comparison.compare(value, read)
        return !comparison.visited.isEmpty || comparison.hasTidiedText
    }

    /// Whether the value refers to an instance of a class, which its copies share.
    static func containsObjects(_ value: Any) -> Bool {
        var comparison = ReadBack()
        try? comparison.compare(value, value)
        return !comparison.visited.isEmpty
    }

    private mutating func compare(_ given: Any, _ read: Any) throws(Loss) {
        let (kind, readKind) = (type(of: given), type(of: read))
        guard kind == readKind else {
            throw Loss(
                cause: "is a \(kind), and comes back as a \(readKind)", fix: "use an enum with a case for each type")
        }
        // The commonest types need neither a lock nor a search for their conformance.
        if kind == Int.self, given as? Int == read as? Int { return }
        if kind == String.self, given as? String == read as? String { return }
        if kind == Bool.self, given as? Bool == read as? Bool { return }
        switch Self.rule(for: kind) {
        case .ignored: break
        case .plain, .equality:
            if (given as? any Equatable)?.equals(read) == true { return }
            guard Self.isTidied(given, as: read) else { throw Self.change(of: kind) }
            self.hasTidiedText = true
        case .form: if Self.form(of: given) != Self.form(of: read) { throw Self.change(of: kind) }
        case .properties:
            if kind is AnyClass {
                let pair = [ObjectIdentifier(given as AnyObject), ObjectIdentifier(read as AnyObject)]
                guard self.visited.insert(pair).inserted else { return }
            }
            let (left, right) = (Mirror(reflecting: given), Mirror(reflecting: read))
            if left.displayStyle == .enum, left.children.isEmpty, right.children.isEmpty {
                let isSameCase = (given as? any Equatable)?.equals(read) ?? ("\(given)" == "\(read)")
                if !isSameCase { throw Self.change(of: kind) }
            }
            try self.compare(childrenOf: left, right)
        }
    }

    private mutating func compare(childrenOf given: Mirror, _ read: Mirror) throws(Loss) {
        guard given.children.count == read.children.count else { throw Self.change(of: given.subjectType) }
        if given.displayStyle == .set || given.displayStyle == .dictionary {
            let members = Dictionary(Self.members(of: read)) { first, _ in first }
            for (key, value) in Self.members(of: given) {
                guard let other = members[key] else { throw Loss() }
                do { try self.compare(value, other) } catch {
                    throw given.displayStyle == .set ? error : error.below(String("\(key)".prefix(64)))
                }
            }
            return
        }
        for (index, (left, right)) in zip(given.children, read.children).enumerated() {
            guard left.label == right.label else { throw Loss() }
            // A lazy property is computed again.
            if left.label?.hasPrefix("$__lazy") == true { continue }
            do { try self.compare(left.value, right.value) } catch {
                throw given.displayStyle == .optional ? error : error.below(left.label ?? "\(index)")
            }
        }
        if let left = given.superclassMirror, let right = read.superclassMirror {
            try self.compare(childrenOf: left, right)
        }
    }

    /// The elements of a set, or the values of a dictionary, with the keys to find them by.
    private static func members(of mirror: Mirror) -> [(AnyHashable, Any)] {
        mirror.children.compactMap { child in
            let parts = mirror.displayStyle == .set ? [child] : Array(Mirror(reflecting: child.value).children)
            return (parts.first?.value as? AnyHashable).map { ($0, parts[parts.count - 1].value) }
        }
    }

    /// Whether a text, or each text of an array, has only been trimmed or put into one case.
    private static func isTidied(_ given: Any, as read: Any) -> Bool {
        if let texts = given as? [String], let others = read as? [String] {
            return texts.elementsEqual(others) { Self.isTidied($0, as: $1) }
        }
        guard let text = given as? String, let other = read as? String else { return false }
        var trimmed: Substring = text.drop(while: { $0.isWhitespace })
        while trimmed.last?.isWhitespace == true { trimmed.removeLast() }
        let forms: [String] = [text, String(trimmed)]
        return forms.contains { other == $0 || other == $0.lowercased() || other == $0.uppercased() }
    }

    private static func change(of type: Any.Type) -> Loss {
        guard "\(type)".hasPrefix("Optional<Optional<") else { return Loss() }
        return Loss(fix: "JSON has only one null, so use an enum in place of the nested optional")
    }

    /// A URL is encoded without the split between its base and the rest.
    private static func form(of value: Any) -> AnyHashable? {
        (value as? any ComparedByForm)?.comparedForm ?? (value as? URL).map { AnyHashable($0.absoluteString) }
    }

    private static func rule(for type: Any.Type) -> Rule {
        if let known = self.rules.withLock({ $0[ObjectIdentifier(type)] }) { return known }
        let rule = self.findRule(for: type)
        self.rules.withLock { $0[ObjectIdentifier(type)] = rule }
        return rule
    }

    private static func findRule(for type: Any.Type) -> Rule {
        if type == Int.self || type == String.self || type == Bool.self || type == Double.self { return .plain }
        if type == URL.self || type is any ComparedByForm.Type { return .form }
        if let container = type as? any Container.Type {
            let rules = container.elementTypes.map(self.rule(for:))
            guard rules.allSatisfy({ $0 == .plain || $0 == .equality }) else { return .properties }
            return rules.contains(.equality) || type is any ExpressibleByNilLiteral.Type ? .equality : .plain
        }
        let isOfLibrary = self.libraries.contains(String(reflecting: type).prefix { $0 != "." })
        if isOfLibrary, type is AnyClass, !(type is any Encodable.Type) { return .ignored }
        let hidesProperties = type is any CustomReflectable.Type && !(type is any Sequence.Type)
        return type is any Equatable.Type && (isOfLibrary || hidesProperties) ? .equality : .properties
    }
}

/// A type with several values that mean the same, of which JSON keeps one.
package protocol ComparedByForm {
    var comparedForm: AnyHashable { get }
}

extension ReadBack.Loss {
    fileprivate func below(_ name: String) -> Self {
        var loss = self
        loss.path.insert(name, at: 0)
        return loss
    }
}

extension Equatable {
    /// Two values that are each unequal to themselves, such as NaN, count as equal.
    fileprivate func equals(_ other: Any) -> Bool {
        guard let other = other as? Self else { return false }
        return self == other || self != self && other != other
    }
}

private protocol Container { static var elementTypes: [Any.Type] { get } }

extension Optional: Container { fileprivate static var elementTypes: [Any.Type] { [Wrapped.self] } }
extension Array: Container { fileprivate static var elementTypes: [Any.Type] { [Element.self] } }
extension Set: Container { fileprivate static var elementTypes: [Any.Type] { [Element.self] } }
extension Dictionary: Container { fileprivate static var elementTypes: [Any.Type] { [Key.self, Value.self] } }
