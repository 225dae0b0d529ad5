internal import HTTPTypes
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshMailboxes
internal import MeshPlacement
internal import MeshWorkers

extension RoutedRequest {
    func statePatch() throws -> StatePatch {
        // The values stay as they were written, so that numbers keep their digits.
        struct Body: Decodable {
            var set: [String: RawJSON]?
            var delete: [String]?
            var unmigrated: Bool?
        }
        let example = #"{"set": {"balance": 5}, "delete": ["note"]}"#
        _ = try self.fields(["set", "delete", "unmigrated"], example: example)
        let body: Body = try self.json(like: example)
        guard let tag = self.headers[.ifMatch] else {
            throw HTTPFailure(
                .preconditionRequired, MeshError.Code.invalidArgument.rawValue, "a change of state needs If-Match",
                hint: "send the ETag of GET /v1/state/{path}")
        }
        guard let version = UInt64(tag.replacing("\"", with: "")) else {
            throw MeshError(.invalidArgument, #"If-Match must be the actor's version, such as "7""#)
        }
        var patch = StatePatch(version: version, set: body.set ?? [:], delete: body.delete ?? [])
        patch.isUnmigrated = body.unmigrated == true
        let keys = patch.set.keys + patch.delete
        guard 1...Turn.changesMax ~= keys.count, Set(keys).count == keys.count else {
            throw MeshError(
                .invalidArgument, "a patch names 1 to \(Turn.changesMax) keys, each once", hint: "send \(example)")
        }
        guard keys.allSatisfy({ $0.utf8.count <= StateChange.keyBytesMax }) else {
            throw MeshError(.invalidArgument, "a key has at most \(StateChange.keyBytesMax) bytes")
        }
        return patch
    }
}

extension StatePatch {
    /// Only the named keys are checked, so that several broken ones can be repaired one after the other.
    mutating func check(against definition: ActorDefinition) throws(MeshError) {
        func refusal(_ reason: String, hint: String = "'meshnode actors types -o json' shows the schema") -> MeshError {
            MeshError(.invalidArgument, "the state of \(definition.name) \(printable(reason))", hint: hint)
        }
        if case .exec = definition.handler, let key = self.set.keys.sorted().first(where: { $0 != "state" }) {
            throw refusal("has no key '\(key.prefix(64))'", hint: "a program has its whole state under the key 'state'")
        }
        guard !self.isUnmigrated, let spec = WorkerActorSpec(definition) else { return }
        if let version = spec.contract?.version {
            self.codeVersions = [version] + (spec.versions?.newer(than: version) ?? [])
        }
        guard var schema = spec.contract?.stateSchema?.object else { return }
        // A recursive model is a reference to one of its own definitions.
        if let name = schema["$ref"]?.string?.split(separator: "/").last,
            let model = schema["$defs"]?[String(name)]?.object
        {
            schema["$ref"] = nil
            schema = schema.merging(model) { first, _ in first }
        }
        let properties = schema["properties"]?.object ?? [:]
        let required = schema.removeValue(forKey: "required")?.array ?? []
        if let key = self.delete.first(where: { required.contains(.string($0)) && properties[$0]?["default"] == nil }) {
            throw refusal("requires the key '\(key.prefix(64))'")
        }
        var values = self.set.mapValues(\.value)
        if let version = values.removeValue(forKey: Self.codeVersionKey), version.string == nil {
            throw refusal("has a string under '\(Self.codeVersionKey)'", hint: "")
        }
        // An SDK keeps its notes on the fields here.
        values["$exact"] = nil
        let isOpen = properties.isEmpty || (schema["additionalProperties"] ?? .bool(false)) != .bool(false)
        if !isOpen, let key = values.keys.sorted().first(where: { properties[$0] == nil }) {
            throw refusal("has no key '\(key.prefix(64))'", hint: "it has " + properties.keys.joined(separator: ", "))
        }
        // A schema that this node cannot check is left to the worker.
        let violations = (try? JSONSchema(.object(schema)))?.violations(in: .object(values)) ?? []
        guard violations.isEmpty else {
            throw refusal("would be invalid: " + violations.prefix(5).joined(separator: "; "))
        }
    }
}
