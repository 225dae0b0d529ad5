package import MeshAPI

/// One change of a document.
package struct YAMLEdit: Sendable {
    package enum Step: Sendable {
        case key(String)
        case index(Int)

        var text: String {
            switch self {
            case .key(let key): key
            case .index(let index): String(index)
            }
        }
    }

    package enum Change: Sendable {
        /// Creates what is missing on the way. The index after a list's last element appends.
        case set(JSONValue)
        case remove
        /// Exchanges an element of a list with the next one.
        case moveDown
    }

    package var path: [Step]
    package var change: Change

    package init(_ change: Change, at path: [Step]) { (self.change, self.path) = (change, path) }

    /// The value after the change. Nil if the path does not fit the value.
    func applied(to value: JSONValue, depth: Int = 0) -> JSONValue? {
        guard depth < self.path.count else {
            guard case .set(let new) = self.change else { return nil }
            return new
        }
        let isLast = depth == self.path.count - 1
        switch self.path[depth] {
        case .key(let key):
            guard var members = value == .null ? JSONObject() : value.object else { return nil }
            if case .remove = self.change, isLast {
                _ = members.removeValue(forKey: key)
            } else {
                guard let member = self.applied(to: members[key] ?? .null, depth: depth + 1) else { return nil }
                members[key] = member
            }
            return .object(members)
        case .index(let index):
            guard var elements = value == .null ? [] : value.array, 0...elements.count ~= index else { return nil }
            if index == elements.count { elements.append(.null) }
            switch self.change {
            case .remove where isLast: elements.remove(at: index)
            case .moveDown where isLast && index + 1 < elements.count: elements.swapAt(index, index + 1)
            default:
                guard let element = self.applied(to: elements[index], depth: depth + 1) else { return nil }
                elements[index] = element
            }
            return .array(elements)
        }
    }
}
