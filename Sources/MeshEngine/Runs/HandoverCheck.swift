internal import MeshAPI
internal import Synchronization

/// Compares each value that a `Handover` keeps with what decoding its bytes gives, field by field.
package enum HandoverCheck {
    /// The decoding is this check's own, and is not counted.
    @TaskLocal static var isDecoding = false

    #if DEBUG
        private static let isEnabled = Atomic(true)
    #else
        private static let isEnabled = Atomic(false)
    #endif

    /// For the simulation, which is also built for release.
    package static func enable() { Self.isEnabled.store(true, ordering: .relaxed) }

    static func check<Value: Decodable>(_ value: Value, against bytes: [UInt8]) {
        guard Self.isEnabled.load(ordering: .relaxed),
            let decoded = Self.$isDecoding.withValue(true, operation: { try? JSON.decode(Value.self, from: bytes) }),
            let field = Self.difference(value, decoded)
        else { return }
        preconditionFailure("\(Value.self)\(field) differs from what its JSON decodes to; correct `asDecoded`")
    }

    /// The path of the first field that differs.
    static func difference(_ left: Any, _ right: Any) -> String? {
        func isEqual<Known: Equatable>(_ left: Known) -> Bool { (right as? Known).map { $0 == left } ?? false }
        if let left = left as? any Equatable { return isEqual(left) ? nil : "" }
        let mirror = Mirror(reflecting: left)
        let (lefts, rights) = (Self.fields(of: mirror), Self.fields(of: Mirror(reflecting: right)))
        guard lefts.count == rights.count else { return "" }
        if lefts.isEmpty, mirror.displayStyle == .enum { return "\(left)" == "\(right)" ? nil : "" }
        for (left, right) in zip(lefts, rights) {
            guard let rest = left.label == right.label ? Self.difference(left.value, right.value) : "" else { continue }
            return "." + (left.label ?? "element") + rest
        }
        return nil
    }

    private static func fields(of mirror: Mirror) -> [Mirror.Child] {
        guard mirror.displayStyle == .dictionary else { return Array(mirror.children) }
        func key(_ pair: Mirror.Child) -> String { "\(Mirror(reflecting: pair.value).descendant(0) ?? "")" }
        return mirror.children.sorted { key($0) < key($1) }
    }
}
