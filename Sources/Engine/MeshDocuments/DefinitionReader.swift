internal import MeshAPI
public import MeshCore
internal import MeshMembership
public import MeshPlacement

/// Documents to definitions: what `meshnode apply` sends.
public enum DefinitionReader {
    static let apiVersion = "meshnode/v1"

    /// Makes the definition of a kind other than `Actor`.
    public typealias KindReader = (DocumentParser.Part) throws(DocumentError) -> ActorDefinition

    /// Throws for a document of another system, so that the error can say what to do instead.
    public typealias ForeignCheck = (Document) throws(DocumentError) -> Void

    /// Where and what is wrong is in the message.
    public static func read(
        _ bytes: [UInt8], kinds: [String: KindReader] = [:], refusing refuseForeign: ForeignCheck = { _ in }
    ) throws(MeshError) -> [ActorDefinition] {
        do throws(DocumentError) {
            var parts: [DocumentParser.Part] = []
            for part in try DocumentParser.parse(bytes) { parts += try self.unwrapped(part) }
            guard !parts.isEmpty else {
                throw DocumentError(
                    "the file contains no definition", at: nil,
                    hint: "a definition begins with 'apiVersion: \(self.apiVersion)'"
                )
            }
            var definitions: [ActorDefinition] = []
            var places: [String: Document.Place] = [:]
            for part in parts {
                try self.refuseBareFlow(part.document)
                try refuseForeign(part.document)
                let definition = try self.definition(self.withoutExtensions(part), kinds: kinds)
                // What has no single place, such as the size of it all.
                do { try definition.validate() } catch { throw DocumentError(error.message, at: part.document.place) }
                if let first = places[definition.name] {
                    throw DocumentError(
                        "the name '\(ActorDefinition.name(inKey: definition.name))' is taken by the definition at line \(first.line)",
                        at: part.document.place)
                }
                places[definition.name] = part.document.place
                definitions.append(definition)
            }
            return definitions
        } catch {
            throw MeshError(.invalidArgument, error.description, hint: error.hint)
        }
    }

    /// What `meshnode get` prints as JSON or YAML stands for the sources in it.
    private static func unwrapped(_ part: DocumentParser.Part) throws(DocumentError) -> [DocumentParser.Part] {
        func member(_ key: String, of document: Document) -> Document.Content? {
            guard case .mapping(let fields) = document.content else { return nil }
            return fields.first { $0.key == key }?.value.content
        }
        guard member("apiVersion", of: part.document) == nil else { return [part] }
        let views =
            if case .sequence(let all)? = member("definitions", of: part.document) { all } else { [part.document] }
        var parts: [DocumentParser.Part] = []
        for view in views {
            guard case .scalar(let source)? = member("source", of: view) else { return [part] }
            parts += try DocumentParser.parse(Array(source.utf8))
        }
        return parts
    }

    /// Top-level fields that begin with `x-` only hold anchors, as in Docker Compose.
    private static func withoutExtensions(_ part: DocumentParser.Part) -> DocumentParser.Part {
        guard case .mapping(let fields) = part.document.content else { return part }
        var part = part
        part.document.content = .mapping(fields.filter { !$0.key.hasPrefix("x-") })
        return part
    }

    private static func definition(
        _ part: DocumentParser.Part, kinds: [String: KindReader]
    ) throws(DocumentError) -> ActorDefinition {
        let top = try part.document.fields(
            of: "a definition", known: ["apiVersion", "kind", "metadata", "spec"])
        if case .scalar(let kind)? = top.optional("kind")?.content, let read = kinds[kind] { return try read(part) }
        _ = try top.required("apiVersion")
        try self.check(top.required("kind"), "kind", among: ["Actor"] + kinds.keys.sorted())
        try self.check(top.required("apiVersion"), "apiVersion", among: [self.apiVersion])
        let metadata = try top.required("metadata").fields(of: "metadata", known: ["name"])
        let spec = try top.required("spec").fields(
            of: "spec", known: ["path", "handler", "mailbox", "retry", "requires", "prefers"])
        return ActorDefinition(
            name: try self.name(metadata.required("name")), path: try self.path(spec.required("path")),
            handler: try self.handler(spec.required("handler")),
            mailboxLimit: try self.mailboxLimit(spec.optional("mailbox")),
            retry: try spec.optional("retry").map(self.retry), placement: try self.placement(spec),
            source: part.text)
    }

    /// The error about an unknown field would not say what to do.
    private static func refuseBareFlow(_ document: Document) throws(DocumentError) {
        func text(_ key: String) -> String? { document.descendant([key]).typedScalar?.string }
        if text("apiVersion") == nil, text("kind") == nil, text("type") ?? text("flow") != nil {
            throw DocumentError(
                "this is a flow without a definition around it", at: document.place,
                hint: "put it below spec.flow of a document with apiVersion: meshnode/v1, kind: Flow and metadata.name")
        }
    }

    private static func check(
        _ document: Document, _ field: String, among known: [String]
    ) throws(DocumentError) {
        let value = try document.string(field)
        guard !known.contains(value) else { return }
        let guess = nearest(to: value, among: known).map { "did you mean '\($0)'?" }
        throw DocumentError(
            "unknown \(field) '\(value.prefix(64))'", at: document.place,
            hint: guess ?? "known: \(known.joined(separator: ", "))")
    }

    /// A DNS label (RFC 1123), so that it can become part of any other name.
    private static func name(_ document: Document) throws(DocumentError) -> String {
        let name = try document.string("metadata.name")
        guard ActorDefinition.isName(name) else {
            throw DocumentError(
                "'\(name.prefix(64))' is not a name", at: document.place,
                hint:
                    """
                    a name has up to \(ActorDefinition.nameBytesMax) characters from a-z, 0-9 and -, and \
                    begins and ends with a letter or digit
                    """
            )
        }
        return name
    }

    private static func path(_ document: Document) throws(DocumentError) -> PathPattern {
        let text = try document.string("spec.path")
        let pattern: PathPattern
        do { pattern = try PathPattern(text) } catch {
            throw DocumentError(
                "spec.path: \(error.reason), at its byte \(error.position)", at: document.place,
                hint: "a path looks like /text/wordcount/{key}")
        }
        guard pattern.segments.first != .literal("meshnode") else {
            throw DocumentError("spec.path: /meshnode/ is reserved for built-in actors", at: document.place)
        }
        return pattern
    }

    private static func handler(_ document: Document) throws(DocumentError) -> ActorDefinition.Handler {
        let handler = try document.fields(of: "handler", known: ["exec"])
        let exec = try handler.required("exec").fields(
            of: "exec", known: ["command", "timeout", "environment", "inherit", "directory"])
        var value = ActorDefinition.Exec(command: try self.command(exec.required("command")))
        if let timeout = exec.optional("timeout") {
            value.timeout = try timeout.duration("exec.timeout", in: ActorDefinition.timeouts)
        }
        if let environment = exec.optional("environment") { value.environment = try self.variables(environment) }
        if let names = exec.optional("inherit") {
            guard let inheritance = Inheritance(only: try names.strings("exec.inherit")) else {
                throw DocumentError("exec.inherit \(Inheritance.expectation)", at: names.place)
            }
            let others = value.environment.filter { $0.key != Inheritance.variable }
            value.environment = (others + [Label(Inheritance.variable, inheritance.text)]).sorted()
        }
        if let directory = exec.optional("directory") {
            let path = try directory.string("exec.directory")
            guard path.hasPrefix("/"), !path.utf8.contains(0) else {
                throw DocumentError("exec.directory must be an absolute path", at: directory.place)
            }
            value.directory = path
        }
        return .exec(value)
    }

    private static func command(_ document: Document) throws(DocumentError) -> [String] {
        let command = try document.strings("exec.command")
        guard 1...ActorDefinition.argumentsMax ~= command.count, command.first?.isEmpty == false,
            command.allSatisfy({ !$0.utf8.contains(0) })
        else {
            throw DocumentError(
                "exec.command must list a program and its arguments, at most \(ActorDefinition.argumentsMax) items",
                at: document.place)
        }
        return command
    }

    private static func variables(_ document: Document) throws(DocumentError) -> [Label] {
        var labels: [Label] = []
        for (key, value, place) in try document.stringMap("exec.environment") {
            guard !key.isEmpty, !key.contains("="), !key.utf8.contains(0), !value.utf8.contains(0) else {
                throw DocumentError("'\(key.prefix(64))' is not the name of a variable", at: place)
            }
            guard key.first?.isNumber == false else {
                throw DocumentError("the variable '\(key.prefix(64))' must not begin with a digit", at: place)
            }
            labels.append(Label(key, value))
        }
        return labels.sorted()
    }

    private static func mailboxLimit(_ document: Document?) throws(DocumentError) -> Int {
        guard let document else { return ActorDefinition.mailboxLimitDefault }
        let mailbox = try document.fields(of: "mailbox", known: ["limit"])
        return try mailbox.optional("limit")?.integer("mailbox.limit", in: ActorDefinition.mailboxLimits)
            ?? ActorDefinition.mailboxLimitDefault
    }
}
