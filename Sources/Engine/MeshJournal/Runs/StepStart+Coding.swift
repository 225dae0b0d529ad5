internal import MeshAPI
package import MeshRuns

// The stored format is one flat object, in which a flag is true or absent. These are the fields of the action in it.
extension StepStart {
    package var node: String? { self.work?.node }
    package var purpose: StepPurpose? { self.work?.purpose }
    package var of: String? { self.work?.firstTry }
    package var turn: Int? { self.work?.turn }
    package var item: String? { self.work?.item }
    package var undo: Bool? { self.work?.hasUndo == true ? true : nil }
    package var values: Bool? { self.work?.streamsValues == true ? true : nil }
    package var child: String? { self.childCall?.run }
    package var earlierChild: String? { self.childCall?.earlierRun }
    package var isHidden: Bool? { self.childCall?.isHidden == true ? true : nil }

    package var once: Bool? {
        switch self.action {
        case .node(let once): once ? true : nil
        case .worker(let work): work.isOnce ? true : nil
        case .child(let child): child.isOnce ? true : nil
        case .wait: self.kind == .actor ? true : nil
        }
    }

    package var isWait: Bool? {
        if case .wait = self.action { true } else { self.childCall?.isAwaited == true ? true : nil }
    }
}

extension StepStart: Codable {
    private enum CodingKeys: String, CodingKey {
        case key, kind, name, digest, arguments, child, isHidden, isWait, node, values, of, undo, isBeside, copy, at
        case once, isUnrecorded, guardrails, ranOn, isOrdered, purpose, slot, earlierChild, item, turn, isInner, call
        case facts, message
    }

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        func optional<Value: Decodable>(_ key: CodingKeys) throws -> Value? {
            try fields.decodeIfPresent(Value.self, forKey: key)
        }
        let kind = try fields.decode(StepKind.self, forKey: .kind)
        try self.init(
            key: fields.decode(String.self, forKey: .key), kind: kind, name: optional(.name), digest: optional(.digest),
            arguments: optional(.arguments), action: Self.action(ofKind: kind, in: fields))
        self.call = try optional(.call)
        self.at = try fields.decode(UInt64.self, forKey: .at)
        self.isBeside = try optional(.isBeside)
        self.isOrdered = try optional(.isOrdered)
        self.isInner = try optional(.isInner)
        self.copy = try optional(.copy)
        self.slot = try optional(.slot)
        self.ranOn = try optional(.ranOn)
        self.facts = try optional(.facts)
        self.isUnrecorded = try optional(.isUnrecorded)
        self.guardrails = try optional(.guardrails)
        self.message = try optional(.message)
    }

    private static func action(ofKind kind: StepKind, in fields: KeyedDecodingContainer<CodingKeys>) throws -> Action {
        func text(_ key: CodingKeys) throws -> String? { try fields.decodeIfPresent(String.self, forKey: key) }
        func flag(_ key: CodingKeys) throws -> Bool { try fields.decodeIfPresent(Bool.self, forKey: key) ?? false }
        if let node = try text(.node) {
            var work = Work(node: node)
            work.purpose = try fields.decodeIfPresent(StepPurpose.self, forKey: .purpose)
            work.isOnce = try flag(.once)
            work.hasUndo = try flag(.undo)
            work.streamsValues = try flag(.values)
            work.firstTry = try text(.of)
            work.turn = try fields.decodeIfPresent(Int.self, forKey: .turn)
            work.item = try text(.item)
            return .worker(work)
        }
        // The step that undoes a child is a child too.
        guard kind == .agent || fields.contains(.child) || fields.contains(.earlierChild) else {
            return try flag(.isWait) ? .wait : .node(once: flag(.once))
        }
        var child = Child(run: try text(.child))
        child.earlierRun = try text(.earlierChild)
        child.isAwaited = try flag(.isWait)
        child.isHidden = try flag(.isHidden)
        child.isOnce = try flag(.once)
        return .child(child)
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        func put(_ key: CodingKeys, _ value: (some Encodable)?) throws {
            try fields.encodeIfPresent(value, forKey: key)
        }
        try put(.key, self.key)
        try put(.kind, self.kind)
        try put(.name, self.name)
        try put(.digest, self.digest)
        try put(.arguments, self.arguments)
        try put(.child, self.child)
        try put(.isHidden, self.isHidden)
        try put(.isWait, self.isWait)
        try put(.node, self.node)
        try put(.values, self.values)
        try put(.of, self.of)
        try put(.undo, self.undo)
        try put(.isBeside, self.isBeside)
        try put(.copy, self.copy)
        try put(.at, self.at)
        try put(.once, self.once)
        try put(.isUnrecorded, self.isUnrecorded)
        try put(.guardrails, self.guardrails)
        try put(.ranOn, self.ranOn)
        try put(.isOrdered, self.isOrdered)
        try put(.purpose, self.purpose)
        try put(.slot, self.slot)
        try put(.earlierChild, self.earlierChild)
        try put(.item, self.item)
        try put(.turn, self.turn)
        try put(.isInner, self.isInner)
        try put(.call, self.call)
        try put(.facts, self.facts)
        try put(.message, self.message)
    }
}
