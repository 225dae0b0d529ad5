internal import ArgumentParser
internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshDocuments
internal import MeshSupport

struct LogsCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "logs", abstract: "Print the last log lines of this node, of another member, or of all.",
        discussion: """
            Every node keeps its last 4096 lines, at most 1 MiB, in memory. For older lines, read the daemon's \
            standard error. Lines below the node's --log-level are not recorded. With --format json, each line is an \
            object.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(
        help: "Name, id or unique id prefix of a member; default the node that is contacted.",
        completion: .members)
    var member: String?
    @Flag(help: "Show the lines of all members, ordered by timestamp.") var all = false
    @Flag(name: .shortAndLong, help: "Poll for new lines every half second until interrupted.") var follow = false
    @Option(help: ArgumentHelp("Only lines newer than this, such as 30s, 10m or 2h.", valueName: "DURATION"))
    var since: String?
    @Option(help: ArgumentHelp("Number of lines, at most 4096; per member with --all.", valueName: "N"))
    var lines = LogQuery.linesDefault
    @Option(
        help: ArgumentHelp(
            "Minimum level: trace, debug, info, notice, warning, error.", valueName: "LEVEL"),
        completion: .list(Logger.Level.allCases.map(\.rawValue)))
    var level: String?
    @Option(help: ArgumentHelp("Only lines about this actor, or the actors below this path.", valueName: "PATH"))
    var actor: String?
    @Option(
        name: .customLong("run"),
        help: ArgumentHelp(
            "Only lines of this run, from all members and the workers that they started.", valueName: "RUN"))
    var runID: String?

    private var asksAll: Bool { self.all || (self.actor ?? self.runID) != nil && self.member == nil }

    func validate() throws {
        guard !(self.all && self.member != nil) else { throw ValidationError("give a member or --all, not both") }
        guard 0...LogQuery.linesMax ~= self.lines else {
            throw ValidationError("--lines must be from 0 to \(LogQuery.linesMax)")
        }
        guard self.actor?.hasPrefix("/") ?? true else {
            throw ValidationError("--actor takes a path, such as /carts or /carts/ann; 'meshnode get' lists the paths")
        }
        guard self.runID?.count ?? 8 >= 8 else {
            throw ValidationError("--run takes the id of a run, or its first 8 or more characters")
        }
        if let level = self.level, Logger.Level(rawValue: level) == nil {
            throw ValidationError(
                "--level: '\(level)' is not one of \(Logger.Level.allCases.map(\.rawValue).joined(separator: ", "))")
        }
    }

    func run() async throws {
        var parameters = ["lines=\(self.lines)"]
        if let level = self.level { parameters.append("level=\(level)") }
        if let actor = self.actor { parameters.append("actor=\(percentEncoded(actor))") }
        if let run = self.runID { parameters.append("run=\(percentEncoded(run))") }
        if let since = self.since {
            parameters.append("age_ms=\(try Duration(since, of: "--since").nanoseconds / 1_000_000)")
        }
        try await self.withNode { [parameters] node in
            var reader = LogReader(node: node, parameters: parameters)
            repeat {
                do {
                    let isFirst = !reader.hasRead
                    let records = try await reader.read(try await self.members(node, namesAbsent: isFirst))
                    if isFirst, records.isEmpty { try await self.refuseUnknownRun(node) }
                    for record in records { try self.show(record) }
                } catch let failure as CommandFailure where self.follow && reader.hasRead && failure.isAbsence {
                    reader.isAway(failure)
                }
                try self.report(&reader)
            } while try await self.shouldRepeat()
        }
    }

    /// A mistyped id is an error, but logs must also be readable without a quorum.
    private func refuseUnknownRun(_ node: NodeAPI) async throws {
        guard let run = self.runID else { return }
        do { _ = try await node.request("GET", NodeAPI.path(ofRun: run) + "?steps=0", timeout: .seconds(3)) } catch {
            if (error as? CommandFailure)?.code == .notFound { throw error }
        }
    }

    /// Who is asked; nil is the node itself.
    private func members(_ node: NodeAPI, namesAbsent: Bool) async throws -> [String?] {
        // An actor or a run may be anywhere.
        guard self.asksAll else { return [self.member] }
        struct Members: Decodable { var members: [MemberView] }
        let view = try await node.decoded(Members.self, "/v1/members").value
        let absent = view.members.filter { $0.state == "dead" || $0.state == "left" }.map(\.name)
        if namesAbsent, self.runID != nil, !absent.isEmpty {
            warn(
                printable(
                    "any lines on these members are missing, since they are away: " + absent.joined(separator: ", ")))
        }
        return view.members.filter { $0.state == "alive" || $0.state == "suspect" }.map(\.id)
    }

    private func shouldRepeat() async throws -> Bool {
        guard self.follow else { return false }
        try await Task.sleep(for: .milliseconds(500))
        return true
    }

    private func show(_ record: EventRecord) throws {
        try self.output.showNext(JSON.encode(record)) {
            let origin = self.asksAll ? "\(record.node ?? "?")  " : ""
            var shown = record
            // These are the same in each of a run's lines.
            if self.runID != nil, record.part == "serving" { shown.fields = nil }
            printLine(printable(origin + shown.logText))
        }
    }

    /// Who is asked must answer the first time; of all members, or of one that is followed, some may be away later.
    private func report(_ reader: inout LogReader) throws {
        for failure in reader.takeFailures() {
            guard self.asksAll || (self.follow && reader.hasRead && failure.status != .notFound) else { throw failure }
            warn(failure.message)
        }
    }
}

/// Reads the logs of members behind what was read before.
private struct LogReader {
    private struct Answer: Decodable {
        struct Node: Decodable {
            var id: String
            var name: String
        }

        var node: Node
        var logs: [EventRecord]
        var gap: GapRecord?
        var next: String
    }

    private let node: NodeAPI
    private let parameters: [String]
    /// Where to go on, by member as it was asked for.
    private var places: [String?: String] = [:]
    private var failing: Set<String?> = []
    private var failures: [CommandFailure] = []

    init(node: NodeAPI, parameters: [String]) {
        self.node = node
        self.parameters = parameters
    }

    /// Whether anybody has answered yet.
    var hasRead: Bool { !self.places.isEmpty }

    /// The node that is asked for all the others.
    mutating func isAway(_ failure: CommandFailure) {
        // Said once, not every half second.
        if self.failing.insert(nil).inserted { self.failures.append(failure) }
    }

    /// What came since the last time, oldest first.
    mutating func read(_ members: [String?]) async throws -> [EventRecord] {
        let answers = await withTaskGroup(of: (String?, Result<Answer, any Error>).self) { group in
            for member in members {
                let path = self.path(of: member)
                group.addTask { [node] in
                    do {
                        let answer = try await node.decoded(Answer.self, path).value
                        return (member, .success(answer))
                    } catch {
                        return (member, .failure(error))
                    }
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
        // Who is asked for others has answered.
        if !members.contains(nil) { self.failing.remove(nil) }
        var records: [EventRecord] = []
        for (member, result) in answers {
            switch result {
            case .success(let answer):
                self.failing.remove(member)
                if let gap = answer.gap { warn("\(answer.node.name): \(gap.text)") }
                self.places[member] = answer.next
                records += answer.logs.map { record in
                    var record = record
                    record.node = answer.node.name
                    return record
                }
            case .failure(let failure as CommandFailure):
                // Said once, not every half second.
                if self.failing.insert(member).inserted { self.failures.append(failure) }
            case .failure(let error): throw error
            }
        }
        return records.sorted { ($0.time, $0.node ?? "") < ($1.time, $1.node ?? "") }
    }

    mutating func takeFailures() -> [CommandFailure] {
        defer { self.failures = [] }
        return self.failures
    }

    private func path(of member: String?) -> String {
        var parameters = self.parameters
        if let member { parameters.append("node=\(percentEncoded(member))") }
        if let place = self.places[member] {
            // Behind what was read, everything counts: neither how many nor how old.
            parameters.removeAll { $0.hasPrefix("lines=") || $0.hasPrefix("age_ms=") }
            parameters += ["after=\(place)", "lines=\(LogQuery.linesMax)"]
        }
        return "/v1/logs?" + parameters.joined(separator: "&")
    }
}
