internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshDaemon
internal import MeshPlacement
internal import MeshSupport

struct DeleteCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete definitions.",
        discussion: """
            Name them as NAME, KIND NAME... or KIND/NAME..., or give their files with -f. Without --purge, actors keep \
            their state, and their messages wait until the definition is applied again. An agent's open runs finish, \
            and its sessions stay. With -f, --purge also works for a definition that does not exist any more: it \
            deletes the data of the actors that match its path and have no other definition.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var kind: KindOption
    @Argument(help: ArgumentHelp("A name, or a kind and names.", valueName: "name"), completion: .definitions)
    var words: [String] = []
    @Option(
        name: [.short, .customLong("file")],
        help: ArgumentHelp("Delete what this file or directory defines. Repeatable.", valueName: "PATH"),
        completion: .file())
    var files: [String] = []
    @Flag(help: "Also delete the state, timers and waiting messages of an Actor definition's actors.") var purge = false
    @Flag(help: "Skip definitions that do not exist.") var ignoreNotFound = false

    private static let purgeHint = "'delete -f FILE --purge' purges the data of a definition that is already deleted"

    private struct Deleted: Encodable {
        var change = "deleted"
        var name: String
        var messagesWaiting = 0
        var actorsPurged: Int?

        enum CodingKeys: String, CodingKey {
            case change, name
            case messagesWaiting = "messages_waiting"
            case actorsPurged = "actors_purged"
        }
    }

    func validate() throws {
        guard self.words.isEmpty != self.files.isEmpty else { throw ValidationError("give either names or -f") }
    }

    func run() async throws {
        let defined = self.files.isEmpty ? [] : try DefinitionFiles(reading: self.files).read()
        try await self.withNode { node in
            let catalog = try await DefinitionCatalog(at: node)
            let gone = defined.filter { definition in
                self.purge && !self.ignoreNotFound && definition.kind == ActorDefinition.actorKind
                    && !catalog.definitions.contains { $0.kind == definition.kind && $0.name == definition.name }
            }
            let views = try self.select(from: catalog, orIn: defined.filter { !gone.contains($0) })
            if self.purge, gone.isEmpty, let view = views.first,
                !views.contains(where: { $0.kind == ActorDefinition.actorKind })
            {
                throw CommandFailure(
                    "--purge applies to actors, and '\(view.name)' has the kind \(view.kind)", status: .usage)
            }
            func show(_ deleted: Deleted, text: () -> Void) throws {
                if views.count + gone.count > 1, self.output.format == .yaml { printLine("---") }
                try self.output.show(deleted) { text() }
            }
            for view in views {
                let deleted = try await self.delete(view, at: node)
                try show(deleted) { self.print(deleted, path: view.path) }
            }
            for definition in gone {
                let count = try await self.purgeActors(matching: definition.path, besides: [], at: node)
                let text = "\(definition.name) is not defined; purged \(counted(count, "actor")) at \(definition.path)"
                try show(Deleted(change: "purged", name: definition.name, actorsPurged: count)) {
                    printLine(printable(text))
                }
            }
        }
    }

    /// Nothing is deleted unless all are found.
    private func select(from catalog: DefinitionCatalog, orIn defined: [ActorDefinition]) throws -> [DefinitionView] {
        var references = defined.map {
            DefinitionCatalog.Reference(kind: $0.kind, name: ActorDefinition.name(inKey: $0.name))
        }
        if !self.words.isEmpty {
            guard case .named(let named) = try catalog.selection(self.words, kind: self.kind.kind) else {
                throw CommandFailure("'\(self.words[0])' is a kind", hint: "add the names to delete", status: .usage)
            }
            references = named
        }
        var views: [DefinitionView] = []
        for reference in references {
            do {
                let view = try catalog.find(reference)
                if !views.contains(where: { $0.kind == view.kind && $0.name == view.name }) { views.append(view) }
            } catch var failure as CommandFailure where failure.status == .notFound {
                if self.purge { failure.hint += "; " + Self.purgeHint }
                guard self.ignoreNotFound else { throw failure }
                if self.purge { warn(printable("\(reference.name) is not defined, so nothing of it was purged")) }
            }
        }
        return views
    }

    private func delete(_ view: DefinitionView, at node: NodeAPI) async throws -> Deleted {
        var deleted = Deleted(name: view.name)
        let route = "/v1/definitions/\(percentEncoded(view.name))"
        guard view.kind == ActorDefinition.actorKind, let pattern = try? PathPattern(view.path) else {
            _ = try await node.request("DELETE", route + query(["kind": view.kind]))
            return deleted
        }
        // Its actors are listed first, because afterwards they may match another definition.
        guard self.purge else {
            let listing = try await node.actors(prefix: pattern.prefix)
            deleted.messagesWaiting = listing.actors.filter { $0.definition == view.name }.reduce(0) {
                $0 + $1.depth
            }
            _ = try await node.request("DELETE", route)
            return deleted
        }
        let paths = Set(
            try await node.storedActors(prefix: pattern.prefix).filter { $0.definition == view.name }.map(\.path))
        _ = try await node.request("DELETE", route)
        deleted.actorsPurged = try await self.purgeActors(matching: pattern, besides: paths, at: node)
        return deleted
    }

    /// Erases `known`, and the actors that match the pattern and have no definition. Returns their number.
    private func purgeActors(
        matching pattern: PathPattern, besides known: Set<String>, at node: NodeAPI
    ) async throws -> Int {
        var paths = known
        do {
            for actor in try await node.storedActors(prefix: pattern.prefix) where actor.definition.isEmpty {
                if pattern.matches(try ActorPath(actor.path)) { paths.insert(actor.path) }
            }
            try await node.erase(paths.sorted())
        } catch var failure as CommandFailure {
            failure.hint = Self.purgeHint
            throw failure
        }
        return paths.count
    }

    private func print(_ deleted: Deleted, path: String) {
        let purged = deleted.actorsPurged.map { ", with the data of \(counted($0, "actor"))" } ?? ""
        printLine(printable("\(deleted.name) deleted\(purged)"))
        guard deleted.messagesWaiting > 0 else { return }
        let count = counted(deleted.messagesWaiting, "message waits", "messages wait")
        printLine(printable("\(count) until a definition for \(path) is applied again"))
    }
}
