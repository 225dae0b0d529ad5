internal import MeshAPI

/// Finds the operations whose result is a guess, because a value does not have the type that the expression expects.
///
/// A template renders such a result, as Jinja does. A condition that guards something must not rely on it.
enum StrictEvaluation {
    static let guess = AgentError.template("a value does not have the type that the expression expects")

    static func isExact(_ symbol: String, _ left: TemplateValue, _ right: TemplateValue) -> Bool {
        if left.isMissing || right.isMissing { return true }
        switch symbol {
        case "==", "!=": return self.isAlike(left, right) && !self.isEquivalent(left, right)
        case "in":
            guard right.string == nil else { return self.takesNoEquivalent(right, [left]) }
            let items = (try? right.items()) ?? []
            if right.isMapping, items.isEmpty { return left.string != nil }
            return (items.isEmpty || items.contains { self.isAlike(left, $0) })
                && !items.contains { self.isEquivalent(left, $0) }
        case "~": return true
        default: return [left, right].allSatisfy { $0.given?.bool == nil }
        }
    }

    /// A tool may read these texts as false.
    static func isExact(negating value: TemplateValue) -> Bool {
        !["false", "no", "off", "0"].contains(value.string?.lowercased() ?? "")
    }

    static func isExact(member key: TemplateValue, of value: TemplateValue) -> Bool {
        key.string == nil || value.isMissing || value.isMapping
    }

    /// Whether a filter of texts gets no list or mapping.
    static func takesText(_ value: TemplateValue, _: [TemplateValue?]) -> Bool { value.size == nil }

    /// Whether a function of numbers gets no Boolean, also among the items and their attributes.
    static func takesNoBoolean(_ value: TemplateValue, _ arguments: [TemplateValue?]) -> Bool {
        (value.elements?.map { $0.attribute(arguments.first ?? nil) } ?? [value]).allSatisfy { $0.given?.bool == nil }
    }

    /// Whether a text has none of the parts with its accents composed in another way. A tool may take them for equal.
    static func takesNoEquivalent(_ value: TemplateValue, _ parts: [TemplateValue?]) -> Bool {
        let text = value.rendered
        return (parts[0].value.elements ?? [parts[0].value]).map(\.rendered).allSatisfy { part in
            (text.includes(part) || !text.contains(part))
                && (text.utf8.starts(with: part.utf8) || !text.hasPrefix(part))
                && (text.utf8.reversed().starts(with: part.utf8.reversed()) || !text.hasSuffix(part))
        }
    }

    private static func isEquivalent(_ left: TemplateValue, _ right: TemplateValue) -> Bool {
        left.rendered == right.rendered && left.kindName == right.kindName && left.identity != right.identity
    }

    private static func isAlike(_ left: TemplateValue, _ right: TemplateValue) -> Bool {
        left.kindName == right.kindName && left.isTuple == right.isTuple
            || left.given?.double != nil && right.given?.double != nil
    }
}
