internal import MeshAPI
internal import MeshActors

/// The methods of a typed actor, by name.
struct MethodTable<Actor: TypedActor>: Sendable {
    private var all: [String: any ActorMethod.Type] = [:]
    /// Those that callers may use.
    private var listed: [String] = []

    init() throws(ActorError) {
        for method in Actor.methods { self.listed.append(try self.add(method)) }
        for method in Actor.privateMethods {
            let name = try self.add(method)
            guard self.all[name]?.isForBrowsers == true else { continue }
            throw ActorError(.invalidArgument, path: Actor.path, "no browser can call the private method '\(name)'")
        }
        guard !self.listed.isEmpty else {
            throw ActorError(.invalidArgument, path: Actor.path, "\(Actor.self) needs at least one of `methods`")
        }
    }

    /// The `methods` of the actor's contract.
    var contract: ExactJSON { .array(self.listed.compactMap { self.all[$0]?.contract }) }

    func contains(_ type: any ActorCall.Type) -> Bool {
        self.all[type.name].map { ObjectIdentifier($0) } == ObjectIdentifier(type)
    }

    /// The call that a caller has sent. Throws a refusal if it is wrong.
    func listedCall(_ body: ExactJSON) throws(ActorRefusal) -> any ActorMethod {
        let name = body["$method"]?.text ?? ""
        guard self.listed.contains(name), let method = self.all[name] else {
            throw self.refusal("\(Actor.name) has no method '\(name.prefix(64))'")
        }
        do { return try method.call(with: body["args"] ?? [:]) } catch { throw ActorRefusal(error.code, error.message) }
    }

    /// The call of a timer or a callback. Other code may have stored it, so a mismatch is a fault.
    func ownCall(_ body: ExactJSON) throws(AgentError) -> any ActorMethod {
        let name = body["$method"]?.text ?? ""
        guard let method = self.all[name] else {
            throw AgentError(
                "unknown_method", "a timer or a callback calls '\(name.prefix(64))', which \(Actor.name) does not have",
                hint: "keep the method in privateMethods until nothing calls it")
        }
        return try method.call(with: body["args"] ?? [:])
    }

    func refusal(_ cause: String) -> ActorRefusal {
        ActorRefusal("unknown_method", "\(cause); its methods are \(self.listed.joined(separator: ", "))")
    }

    private mutating func add(_ element: Any) throws(ActorError) -> String {
        guard let method = element as? any ActorMethod.Type, method.belongs(to: Actor.self) else {
            throw ActorError(.wrongType, path: Actor.path, "\(element) is not an ActorMethod of \(Actor.self)")
        }
        let name = try method.checkedName()
        guard self.all.updateValue(method, forKey: name) == nil else {
            throw ActorError(.duplicateName, path: Actor.path, "\(Actor.self) has two methods named '\(name)'")
        }
        return name
    }
}

extension ActorMethod {
    fileprivate static var contract: ExactJSON {
        var contract: Frame = ["name": .string(self.name)]
        contract["description"] = self.description.isEmpty ? nil : .string(self.description)
        contract["input_schema"] = self.inputSchema?.exact ?? DerivedSchema.ofArguments(Self.self)
        contract["output_schema"] = DerivedSchema.of(Reply.self)
        contract["readonly"] = self.isReadOnly ? true : nil
        contract["browser"] = self.isForBrowsers ? true : nil
        return .object(contract)
    }

    fileprivate static func belongs(to actor: Any.Type) -> Bool { Actor.self == actor }

    fileprivate static func call(with arguments: ExactJSON) throws(AgentError) -> Self {
        guard let names = arguments.object?.keys else {
            throw AgentError(.invalidInput, "the arguments of \(self.name) are not an object")
        }
        if let unknown = DerivedSchema.firstUnknown(of: names, in: Self.self) {
            throw AgentError(.invalidInput, "\(self.name) has no argument '\(unknown.prefix(64))'")
        }
        return try convert(arguments, code: .invalidInput, as: "the call of \(self.name)")
    }

    /// Executes a method that the table of `Owner` has returned.
    func reply<Owner>(in context: inout TypedActorContext<Owner>) async throws -> ExactJSON {
        guard var own = context as? TypedActorContext<Actor> else {
            preconditionFailure("\(Self.self) of \(Owner.self)")
        }
        let reply = try await self.run(&own)
        context = own as! TypedActorContext<Owner>
        return try ExactJSON(reply, as: "the reply of \(Self.name)")
    }
}
