internal import FoundationEssentials
internal import Synchronization

/// The secrets that this process can read and must not show: those of all definitions, and the node's own.
///
/// Like the environment and the log, they belong to the process. They are removed where text leaves a step or a run,
/// goes to a model, or is logged or traced. A process that is no daemon has none.
package enum Secrets {
    /// How the daemon tells what the definitions name.
    package struct Source: Sendable {
        /// Changes with the definitions. It is cheap.
        var version: @Sendable () -> UInt64
        var named: @Sendable () -> NamedSecrets
        var read: @Sendable (_ path: String) -> String?

        package init(
            version: @escaping @Sendable () -> UInt64, named: @escaping @Sendable () -> NamedSecrets,
            read: @escaping @Sendable (String) -> String?
        ) {
            self.version = version
            self.named = named
            self.read = read
        }
    }

    private struct State {
        var source: Source?
        var version: UInt64?
        var named = NamedSecrets()
        var filesRead = ContinuousClock.now
        /// What variables and files have held. A key stays valid after its file is rotated or its definition deleted.
        var seen: Set<String> = []
    }

    package static let environment = ProcessInfo.processInfo.environment
    /// No definition may name these, and no program inherits them.
    package static let meshVariables = ["MESHNODE_TOKEN", "MESHNODE_ADMIN_TOKEN"]

    private static let seenMax = 2_048
    private static let filePeriod = Duration.seconds(1)
    private static let state = Mutex(State())
    /// Apart from `state`, so that the log can be written under any lock.
    private static let built = Mutex(ScopedRedactors())

    /// Set while a run or a program executes. The redactors then also have the secrets of that scope.
    @TaskLocal package static var scope: String?

    package static func follow(_ source: Source) {
        self.state.withLock { ($0.source, $0.version) = (source, nil) }
        self.update(readingFiles: true)
    }

    /// For the current definitions.
    package static var redactor: Redactor {
        self.update(readingFiles: false)
        return self.lastRedactor
    }

    /// For the output of a tool, which may have read a file that has just been rotated.
    package static var freshRedactor: Redactor {
        self.update(readingFiles: true)
        return self.lastRedactor
    }

    /// Does not look at the definitions.
    package static var lastRedactor: Redactor { self.lastRedactor(in: self.scope) }

    package static func lastRedactor(in scope: String?) -> Redactor { self.built.withLock { $0.redactor(in: scope) } }

    /// For the log and for traces. Outside any scope, the node may be quoting the text of each of them.
    package static var logRedactor: Redactor {
        self.scope == nil ? self.built.withLock { $0.redactorOfAllScopes() } : self.lastRedactor
    }

    package static func add(_ secrets: [String], to scope: String) {
        self.built.withLock { $0.add(secrets, to: scope) }
    }

    /// The daemon's variables that definitions name as secrets.
    package static var variables: Set<String> {
        self.update(readingFiles: false)
        return self.state.withLock { $0.named.variables }
    }

    /// The files that definitions name as secrets.
    package static var files: Set<String> {
        self.update(readingFiles: false)
        return self.state.withLock { Set($0.named.files) }
    }

    /// Adds a key that is being used. An open run keeps its definition when the mesh no longer has it.
    package static func add(_ secret: String) {
        self.state.withLock { state in
            guard state.source != nil, state.seen.insert(secret).inserted else { return }
            self.build(state)
        }
    }

    private static func update(readingFiles: Bool) {
        self.state.withLock { state in
            guard let source = state.source else { return }
            let version = source.version()
            let isChanged = version != state.version
            let isDue = !state.named.files.isEmpty && (readingFiles || .now - state.filesRead >= self.filePeriod)
            guard isChanged || isDue else { return }
            let values = state.named.values
            let seen = state.seen
            if isChanged { (state.version, state.named) = (version, source.named()) }
            if state.seen.count > self.seenMax { state.seen = [] }
            state.seen.formUnion(state.named.variables.compactMap(self.value) + self.own)
            state.seen.formUnion(state.named.files.compactMap(source.read))
            state.filesRead = .now
            if state.named.values != values || state.seen != seen { self.build(state) }
        }
    }

    private static func build(_ state: State) {
        let secrets = state.named.values.union(state.seen.flatMap(Credentials.parts))
        let redactor = Redactor(secrets)
        self.built.withLock { $0.set(common: secrets, redactor: redactor) }
    }

    private static func value(of variable: String) -> String? {
        guard var text = self.environment[variable]?.drop(while: \.isWhitespace) else { return nil }
        while text.last?.isWhitespace == true { text.removeLast() }
        return String(text)
    }

    /// The credentials in the node's own settings.
    private static let own: [String] = {
        let urls = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"]
        let headers = ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"].compactMap(Self.value)
            .flatMap { $0.split(separator: ",") }.map { $0.split(separator: "=", maxSplits: 1).map(String.init) }
        var found = (Self.meshVariables + ["HF_TOKEN"]).compactMap(Self.value)
        found += urls.compactMap(Self.value).flatMap { Credentials.found(inURL: $0) }
        for header in headers where header.count == 2 {
            found += Credentials.found(inHeader: header[1].replacing("%20", with: " "), named: header[0])
        }
        return found
    }()
}
