internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement

/// Who answers at a path, for the leads of partitions: built-in actors, installed kinds, and what definitions say.
struct RegisteredKinds: ActorKinds {
    /// What a turn may take longer than its program may, before the lead gives up its host.
    private static let slack = Duration.seconds(10)

    let definitions: any DefinitionRegistry
    let installed: InstalledExtensions
    let gate: VersionGate

    var isPaused: Bool { self.definitions.isPaused }
    var supportsCurrentFormats: Bool { self.gate.version >= MeshVersion.current }

    /// In a paused mesh nobody answers for a hosted actor, so its mailbox waits as if it had no definition.
    func kind(of path: ActorPath) throws(MeshError) -> ActorKind {
        let kind = try self.definedKind(of: path)
        guard kind.isInline || !self.isPaused else {
            throw MeshError(
                .conflict, "\(path) takes no messages while the mesh is paused",
                hint: "'meshnode resume' ends the pause")
        }
        return kind
    }

    private func definedKind(of path: ActorPath) throws(MeshError) -> ActorKind {
        switch try self.target(of: path) {
        case .builtIn: return ActorKind(isInline: true)
        case .installed(let installed):
            var kind = ActorKind(installed)
            kind.isSystem = true
            kind.retry = installed.retry
            return kind
        case .defined(let applied, let definition):
            var kind =
                switch definition.handler {
                case .exec(let exec):
                    ActorKind(
                        isInline: false, turnLimit: exec.timeout + Self.slack, isPlaced: true,
                        isMobile: !definition.placement.isEmpty)
                case .named(let name, _): ActorKind(try self.hostedKind(named: name, at: path))
                }
            kind.methods = self.methods(of: definition)
            kind.mailboxLimit = definition.mailboxLimit
            kind.keepsLastChange = true
            kind.retry = definition.retry ?? .standard
            kind.revision = Self.revision(of: applied)
            return kind
        }
    }

    /// Nil if the turns of this path run on a host.
    func inlineActor(at path: ActorPath) -> (any InlineActor)? {
        if let builtIn = BuiltIn(path) { return builtIn == .schedule ? self.installed.scheduleActor : builtIn }
        guard case .inline(let actor)? = self.installed.kind(at: path)?.execution else { return nil }
        return actor
    }

    /// Nil unless workers serve the path with a class that has methods.
    func methods(at path: ActorPath) -> MethodSet? {
        path.isReserved ? nil : self.definitions.resolve(path)?.definition.flatMap(self.methods)
    }

    private func methods(of definition: ActorDefinition) -> MethodSet? {
        guard case .named(let name, _) = definition.handler else { return nil }
        return self.installed.kind(named: name)?.methods(definition)
    }

    /// Whether a call needs no entry in the log.
    func onlyReads(_ letter: Letter) -> Bool {
        guard letter.envelope.kind == .ask, letter.envelope.message.idempotency == nil else { return false }
        return self.inlineActor(at: letter.path)?.onlyReads(letter.envelope.message.body)
            ?? (self.methods(at: letter.path)?.role(of: letter.envelope) == .read)
    }

    /// Only a read or a call to an inline actor can be known to need little. Any other message waits in a mailbox.
    func demand(of letter: Letter) -> MessageDemand {
        guard letter.envelope.kind == .ask, letter.notBefore == nil else { return .newWork }
        return self.inlineActor(at: letter.path)?.demand(of: letter.envelope.message.body)
            ?? (self.onlyReads(letter) ? .nothing : .newWork)
    }

    /// The definition of a hosted actor, and its execution unless it is a program. An installed kind gets a
    /// synthesized definition.
    func hosting(of path: ActorPath) throws(MeshError) -> (definition: ActorDefinition, pool: HandlerKind.Execution?) {
        switch try self.target(of: path) {
        case .defined(_, let definition):
            guard case .named(let name, _) = definition.handler else { return (definition, nil) }
            return (definition, try self.hostedKind(named: name, at: path).execution)
        case .installed(let kind):
            if case .inline = kind.execution { break }
            var definition = ActorDefinition(
                name: "meshnode/\(kind.name)", path: PathPattern(path), handler: .named(kind: kind.name, spec: []),
                mailboxLimit: kind.mailboxLimit, source: "")
            if case .hosted(_, _, let placement) = kind.execution { definition.placement = placement(path) }
            return (definition, kind.execution)
        case .builtIn: break
        }
        throw MeshError(.internalError, "\(path) runs on its partition's leader, not on a host")
    }

    private func hostedKind(named name: String, at path: ActorPath) throws(MeshError) -> HandlerKind {
        guard let kind = self.installed.kind(named: name), !ActorKind(kind).isInline else {
            throw MeshError(
                .notFound, "the definition of \(path) names the handler \(name), which this node does not have",
                hint: "correct the definition, or upgrade this node")
        }
        return kind
    }

    /// A reserved path belongs to a built-in actor, to an installed kind or to nobody.
    func target(of path: ActorPath) throws(MeshError) -> ActorTarget {
        if path.isReserved {
            if let builtIn = BuiltIn(path) { return .builtIn(builtIn) }
            guard let kind = self.installed.kind(at: path) else {
                throw MeshError(
                    .notFound, "there is no built-in actor at \(path)", hint: "the built-in actors are \(BuiltIn.known)"
                )
            }
            return .installed(kind)
        }
        guard let applied = self.definitions.resolve(path), let definition = applied.definition else {
            throw MeshError(
                .notFound, "no definition matches \(path)",
                hint: "apply one with `meshnode apply -f FILE`; `meshnode get` lists the existing definitions")
        }
        return .defined(applied, definition)
    }

    static func revision(of applied: AppliedDefinition) -> UInt64 {
        sipHash24(Array(applied.name.utf8), key: (applied.version, mix(applied.origin.high, applied.origin.low)))
    }
}

extension ActorKind {
    /// Its revision is constant, so that no change of a definition interrupts a turn.
    fileprivate init(_ kind: HandlerKind) {
        switch kind.execution {
        case .inline: self.init(isInline: true, mailboxLimit: kind.mailboxLimit, idleAfter: kind.idleTimeout)
        case .hosted(_, let activationsMax, _), .relayed(_, let activationsMax):
            self.init(
                isInline: false, mailboxLimit: kind.mailboxLimit, turnLimit: Self.noTurnLimit, isPlaced: true,
                isMobile: true, idleAfter: kind.idleTimeout,
                pool: ActivationPool(name: kind.name, capacity: activationsMax))
        }
    }
}
