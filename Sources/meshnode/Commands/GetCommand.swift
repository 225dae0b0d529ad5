internal import ArgumentParser
internal import MeshAPI

struct KindOption: ParsableArguments {
    @Option(help: ArgumentHelp("The kind of the definitions, such as Actor or Agent.", valueName: "KIND"))
    var kind: String?
}

struct GetCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "List the definitions, or print some as they were applied.",
        discussion: """
            'get' lists actors, 'get agents' another kind, and 'get all' every kind. 'get NAME', 'get KIND NAME...' and \
            'get KIND/NAME...' print definitions. 'apply' accepts what they print, and any output in JSON or YAML.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var kind: KindOption
    @Argument(help: ArgumentHelp("A name, a kind, or a kind and names.", valueName: "name"), completion: .definitions)
    var words: [String] = []

    func run() async throws {
        try await self.withNode { node in
            let catalog = try await DefinitionCatalog(at: node)
            switch try catalog.selection(self.words, kind: self.kind.kind) {
            case .named(let references): try self.show(references.map(catalog.find))
            case .kind(let kind):
                let listed = catalog.definitions.filter { $0.hasKind(kind) }
                try self.output.show(DefinitionList(definitions: listed)) {
                    self.print(listed, withKind: kind == "all")
                }
                let others = catalog.definitions.count - listed.count
                guard self.words.isEmpty, self.kind.kind == nil, self.output.isText, others > 0 else { return }
                warn(raw: "Not shown: \(counted(others, "definition")) of other kinds; see 'meshnode get all'")
            }
        }
    }

    private func show(_ views: [DefinitionView]) throws {
        let json = views.count == 1 ? JSON.encode(views[0]) : JSON.encode(DefinitionList(definitions: views))
        try self.output.show(json) {
            let sources = views.map { $0.source.utf8.last == 0x0A ? $0.source : $0.source + "\n" }
            printRaw(Array(sources.joined(separator: "---\n").utf8))
        }
    }

    private func print(_ definitions: [DefinitionView], withKind: Bool) {
        var table = Table([
            .flexible("NAME", min: 12), .flexible("PATH", min: 20), .right("VERSION"),
            .flexible("APPLIED ON", min: 8),
        ])
        for definition in definitions {
            let name = (withKind ? definition.kind.lowercased() + "/" : "") + definition.name
            table.add([name, definition.path, String(definition.version), definition.origin])
        }
        printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
    }
}
