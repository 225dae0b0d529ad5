internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns
internal import MeshStore

// The built-ins that compute, or use the mesh or a database.
extension Builtin.Kind {
    static let dateTime = Self(
        "Returns the current date and time.",
        ["timezone?": ["type": "string", "description": "An IANA name such as Europe/Berlin. The default is UTC."]]
    ) { _ in
        { arguments, context in
            let name = arguments["timezone"]?.string ?? "UTC"
            let now = wallClock()
            guard let offset = name == "UTC" ? 0 : context.environment.zoneOffset(name, now) else {
                throw AgentError(
                    .invalidArguments, "this node does not know the time zone '\(name.prefix(64))'",
                    hint: "use an IANA name such as Europe/Berlin; the node needs the package tzdata")
            }
            func padded(_ value: Int) -> String { (value < 10 ? "0" : "") + String(value) }
            let local = wallTime(UInt64(Int(now) + 1_000 * offset)).prefix(19)
            let suffix = "\(offset < 0 ? "-" : "+")\(padded(abs(offset) / 3_600)):\(padded(abs(offset) / 60 % 60))"
            return ["datetime": "\(local)\(suffix)", "timezone": .string(name), "unix": .integer(Int(now / 1_000))]
        }
    }

    static let jsonTransform = Self(
        "Renders a Jinja template that sees the JSON value as `data`.", ["data": [:], "template": "string"]
    ) { _ in
        { arguments, _ in
            let template: Template
            do throws(TemplateSyntaxError) { template = try Template(parsing: arguments.string(at: "template")) } catch
            {
                throw AgentError(.invalidArguments, "the template has a syntax error: \(error.message)")
            }
            return .string(try template.render(["data": arguments["data"] ?? .null]))
        }
    }

    static let cache = Self(
        "Keeps values by key between tool calls.",
        ["action": ["type": "string", "enum": ["get", "set", "delete"]], "key": "string", "value?": [:]]
    ) { config in
        let ttl = try config?.duration("ttl", in: .milliseconds(1) ... .seconds(365 * 86_400)) ?? .seconds(86_400)
        return { arguments, context in
            let name = scoped(
                digest(context.agent, context.session ?? "", arguments.string(at: "key")),
                to: context.user.map { "user\n" + $0.key } ?? context.owner)
            let actors = try context.environment.memory().actors
            var session = SessionTrace?.none
            if let own = context.session {
                session = SessionTrace(
                    of: try SessionPath.path(ofSession: own, agent: context.agent, owner: context.owner))
            }
            let command: ToolStateActor.Command =
                switch arguments.string(at: "action") {
                case "set":
                    .write(
                        arguments["value"] ?? .null, milliseconds: ttl.wholeMilliseconds, user: context.user?.key,
                        session: session)
                case "delete": .remove
                default: .read
                }
            guard JSON.encode(arguments).count <= 256 << 10 else {
                throw AgentError(.tooLarge, "a cached value has at most 256 KiB")
            }
            let answer = try await actors.call(SystemPath.tool("cache", name), command, as: JSONValue.self).answer
            return arguments["action"] == "get" ? ["value": answer] : ["ok": true]
        }
    }

    static let summarize = Self(
        "Summarizes a text.",
        ["text": "string", "max_length?": ["type": "integer", "minimum": 1, "description": "In words."]], needs: .model
    ) { _ in
        { arguments, context in
            guard let summarize = context.summarize else {
                throw AgentError(.toolUnavailable, "text_summarize needs the model of an agent")
            }
            let words = arguments["max_length"]?.integer ?? 200
            return .string(
                try await summarize("Summarize the text in at most \(words) words.", arguments.string(at: "text")))
        }
    }

    static let ragQuery = Self(
        "Searches the knowledge base, and returns passages with their sources.",
        ["query": "string", "top_k?": ["type": "integer", "minimum": 1, "maximum": .integer(RAGSpec.resultsMax)]],
        needs: .pipeline
    ) { config in
        let (name, filter): (String?, _) = (try config?.optional("pipeline"), try FilterTemplate(in: config))
        return { arguments, context in
            let (pipeline, allowed) = try context.pipeline(named: name, filter: filter)
            // A tool with its own `parameters` may let the model narrow the search.
            let wanted: MetadataFilter
            do throws(MeshError) { wanted = try MetadataFilter(arguments["filter"]) } catch {
                throw AgentError(.invalidArguments, error.message, hint: error.hint)
            }
            return JSONValue(
                encoding: try await pipeline.query(
                    arguments.string(at: "query"), limit: arguments["top_k"]?.integer,
                    filter: allowed.narrowed(by: wanted)))
        }
    }

    static let ragIngest = Self(
        "Adds a document to the knowledge base.", ["document": "string", "metadata?": "object"], needs: .pipeline
    ) {
        config in
        let (name, filter): (String?, _) = (try config?.optional("pipeline"), try FilterTemplate(in: config))
        return { arguments, context in
            let (pipeline, allowed) = try context.pipeline(named: name, filter: filter)
            // The text's digest is the source, so that a model cannot replace a document.
            let text = arguments.string(at: "document")
            let given = arguments["metadata"]?.object?.dictionary ?? [:]
            let fixed = try allowed.values(choosing: given)
            let name = fixed.isEmpty ? digest(text) : digest(text, JSONValue.object(fixed).canonical)
            let ingested = try await pipeline.ingest(
                text, source: RAGDocument.unnamedPrefix + name.prefix(16),
                metadata: given.merging(fixed) { $1 })
            return JSONValue(encoding: ingested)
        }
    }

    static let sqlQuery = Self(
        "Runs one SQL statement.", ["query": "string", "params?": ["type": "array", "items": [:]]]
    ) { config in
        guard let config else { throw AgentError(.config, "must name a database in connection_string") }
        let readOnly: Bool = try config.optional("read_only") ?? true
        let rowsMax = try config.integer("max_rows", in: 1...100_000) ?? 1_000
        let run: @Sendable (SQLStatement) async throws -> SQLResult
        if let url = try config.optional("connection_string", as: String.self), !url.hasPrefix("postgres") {
            let path = url.hasPrefix("sqlite:///") ? String(url.dropFirst(10)) : url
            guard path.hasPrefix("/") else {
                throw config.unsupported(
                    "connection_string", "must be a PostgreSQL URL, or the absolute path of a SQLite file")
            }
            run = { try await SQLiteDatabase(path: path).run($0, readOnly: readOnly, rowsMax: rowsMax) }
        } else {
            let database = try PostgresDatabase(config, urlField: "connection_string")
            run = { try await database.run([$0], readOnly: readOnly, rowsMax: rowsMax, timeout: .seconds(600)) }
        }
        return { arguments, _ in
            let result = try await run(SQLStatement(arguments.string(at: "query"), arguments["params"]?.array ?? []))
            return [
                "columns": .array(result.columns.map(JSONValue.string)),
                "rows": .array(result.rows.map(JSONValue.array)),
                "truncated": .bool(result.isTruncated),
            ]
        }
    }
}

extension Builtin.Context {
    /// The filter of the agent's `knowledge` also holds for its tools on the same pipeline.
    fileprivate func pipeline(named name: String?, filter: FilterTemplate?) throws -> (RAGPipeline, MetadataFilter) {
        guard let name = name ?? self.knowledge?.pipeline else {
            throw AgentError(
                .toolUnavailable, "the tool has no RAG pipeline",
                hint: "set its config.pipeline, or knowledge.pipeline")
        }
        let templates = [name == self.knowledge?.pipeline ? self.knowledge?.filter : nil, filter].compactMap(\.self)
        let allowed = try templates.reduce(MetadataFilter()) { try $0.narrowed(by: $1.filter(with: self.variables)) }
        return (try self.environment.memory().pipeline(name), allowed)
    }
}
