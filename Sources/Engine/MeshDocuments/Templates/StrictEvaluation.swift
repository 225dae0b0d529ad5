internal import MeshAPI

/// Finds the operations whose result is a guess, because a value does not have the type that the expression expects.
///
/// A template renders such a result, as Jinja does. A condition that guards something must not rely on it.
enum StrictEvaluation {
    static let guess = AgentError.template("a value does not have the type that the expression expects")

    static func isExact(_ symbol: String, _ left: JSONValue?, _ right: JSONValue?) -> Bool {
        guard let left, let right, left != .null, right != .null else { return true }
        switch symbol {
        case "==", "!=": return self.isAlike(left, right)
        case "in":
            if let part = left.string, let text = right.string {
                // A combining mark after the part hides it from a comparison of characters.
                return part.isEmpty || text.contains(part) || text.utf8.firstRange(of: part.utf8) == nil
            }
            guard let elements = right.array else { return left.string != nil }
            return elements.isEmpty || elements.contains { self.isAlike(left, $0) }
        default: return true
        }
    }

    /// A tool may read these texts as false.
    static func isExact(negating value: JSONValue?) -> Bool {
        !["false", "no", "off", "0"].contains(value?.string?.lowercased() ?? "")
    }

    static func isExact(member key: JSONValue?, of value: JSONValue?) -> Bool {
        key?.string == nil || value ?? .null == .null || value?.object != nil
    }

    /// Whether a function of texts gets no list or mapping.
    static func takesTexts(_ value: JSONValue?, _ arguments: [JSONValue?]) -> Bool {
        ([value] + arguments).allSatisfy { $0?.array == nil && $0?.object == nil }
    }

    static func takesPrefix(_ value: JSONValue?, _ arguments: [JSONValue?]) -> Bool {
        let text = value.rendered
        let prefix = arguments[0].rendered
        return self.takesTexts(value, arguments) && (text.hasPrefix(prefix) || !text.utf8.starts(with: prefix.utf8))
    }

    private static func isAlike(_ left: JSONValue, _ right: JSONValue) -> Bool {
        left.typeName == right.typeName || left.double != nil && right.double != nil
    }
}
