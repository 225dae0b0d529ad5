import Mesh

/// The actor of Tests/conformance/actors.yaml.
struct Probe: TypedActor {
    struct Counter: Codable { var count = 0 }

    struct Execute: ActorMethod {
        static let name = "run"
        static let isForBrowsers = true
        var program: [JSONValue]

        func run(_ context: inout Probe.Context) async throws -> [JSONValue] {
            var values: [JSONValue] = []
            for operation in self.program { values.append(try await Probe.perform(operation, in: &context)) }
            return values
        }
    }

    struct Look: ActorMethod {
        static let isReadOnly = true
        var program: [JSONValue]

        func run(_ context: inout Probe.Context) async throws -> [JSONValue] {
            try await Execute(program: self.program).run(&context)
        }
    }

    struct Broken: Error {}

    static let path = "/probes/{id}"
    static let keptEvents = 3
    static let initialState = Counter()
    static let turnPolicy = TurnPolicy(retry: .init(attempts: 1))
    static let numbers = ActorTable<Int, String>("numbers")
    static let texts = ActorTable<String, String>("texts")
    static let pairs = ActorTable<KeyPair<String, Int>, String>("pairs")
    static let tables: [any AnyActorTable] = [numbers, texts, pairs]
    static let methods: [any ActorMethod.Type] = [Execute.self, Look.self]

    static func perform(_ operation: JSONValue, in context: inout Context) async throws -> JSONValue {
        switch ["put", "delete", "get", "list"].compactMap({ operation[$0]?.string }).first {
        case "numbers": return try await self.perform(operation, on: context[self.numbers])
        case "texts": return try await self.perform(operation, on: context[self.texts])
        case "pairs": return try await self.perform(operation, on: context[self.pairs])
        default: break
        }
        if let amount = operation["add"]?.integer {
            context.state.count += amount
            return .integer(context.state.count)
        }
        if operation["timers"] != nil { return .array(try await context.timers().map { .string($0.name) }) }
        if let name = operation["due"]?.string {
            let due = try await context.timers().first { $0.name == name }?.due ?? 0
            return .integer(Int(due / 60_000 % 1_440))
        }
        if let field = operation["caller"]?.string {
            let caller = context.caller
            if field == "claims" { return .object(caller.claims) }
            return (field == "user" ? caller.user : caller.actor).map(JSONValue.string) ?? .null
        }
        try self.act(operation, in: &context)
        return .null
    }

    private static func act(_ operation: JSONValue, in context: inout Context) throws {
        let call = Execute(program: operation["program"]?.array ?? [])
        if let name = operation["timer"]?.string, let delay = operation["after_ms"]?.integer {
            try context.setTimer(name, call, after: .milliseconds(delay))
        } else if let name = operation["timer"]?.string, let cron = operation["cron"]?.string {
            try context.setTimer(name, call, cron: cron, timeZone: operation["timezone"]?.string)
        } else if let name = operation["cancel"]?.string {
            context.cancelTimer(name)
        } else if let name = operation["emit"]?.string {
            try context.emit(name, operation["data"] ?? .null, keep: operation["keep"] != false)
        } else if operation["destroy"] != nil {
            context.destroy()
        } else if let id = operation["send"]?.string {
            try context.send(call, to: id, onReply: operation["on_reply"]?.array.map { Execute(program: $0) })
        } else if let key = operation["sender"]?.string {
            try context[self.texts].put(key, context.caller.actor ?? "")
        } else if let code = operation["refuse"]?.string {
            throw ActorRefusal(code, "on purpose")
        } else {
            throw Broken()
        }
    }

    private static func perform<Key>(_ operation: JSONValue, on rows: TableRows<Key, String>) async throws -> JSONValue
    {
        if operation["list"] != nil {
            let prefix = operation["prefix"]
            let found = try await rows.list(
                after: operation["after"].map(Parts.init), before: operation["before"].map(Parts.init),
                prefix: prefix?.string, leading: prefix?.string == nil ? prefix.map(Parts.init) : nil,
                reverse: operation["reverse"] == true, limit: operation["limit"]?.integer)
            return .array(found.map { Parts(parts: $0.key.parts).json })
        }
        guard let key = Key(parts: Parts(operation["key"] ?? .null).parts) else { throw Broken() }
        if operation["get"] != nil { return try await rows.get(key).map(JSONValue.string) ?? .null }
        if let value = operation["value"]?.string {
            try rows.put(key, String(repeating: value, count: operation["times"]?.integer ?? 1))
        } else {
            try rows.delete(key)
        }
        return .null
    }
}

/// A key, or its leading parts, as a case writes it.
private struct Parts: TableKey {
    static let partKinds: [TableKeyPart.Kind] = []
    let parts: [TableKeyPart]

    init(parts: [TableKeyPart]) { self.parts = parts }

    init(_ json: JSONValue) {
        self.parts = (json.array ?? [json]).map { $0.integer.map(TableKeyPart.integer) ?? .string($0.text) }
    }

    var json: JSONValue {
        let values = self.parts.map { part -> JSONValue in
            switch part {
            case .integer(let number): .integer(number)
            case .string(let text): .string(text)
            }
        }
        return values.count == 1 ? values[0] : .array(values)
    }
}
