internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshDocuments
internal import MeshSupport

struct StatusCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the mesh, this node, and every member.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Flag(help: "Refresh every second until interrupted.") var watch = false
    @Flag(help: "Also show each member's CPUs, memory and GPUs.") var wide = false
    @Option(
        help: ArgumentHelp("Show the state history of one member instead.", valueName: "NODE"), completion: .members)
    var why: String?
    @Flag(help: "Exit with 0 if the node has joined its mesh and is serving. For health checks.")
    var ready = false
    @Flag(help: "Exit with 0 if, in addition, every partition has all its replicas, so that any one node can go.")
    var replicated = false

    func validate() throws {
        let asked = [self.watch, self.why != nil, self.ready || self.replicated].count { $0 }
        guard asked <= 1 else { throw ValidationError("--watch, --why and --ready are mutually exclusive") }
    }

    func run() async throws {
        try await self.withNode { node in
            if self.ready || self.replicated {
                _ = try await node.request("GET", self.replicated ? "/readyz?replicated=true" : "/readyz")
                let state = self.replicated ? "replicated" : "ready"
                return try self.output.show(["state": state]) { printLine(state) }
            }
            if let name = self.why {
                let (view, bytes) = try await node.decoded(
                    WhyView.self, "/v1/members/\(percentEncoded(name))/why")
                return try self.output.show(bytes) {
                    printLine(StatusText.why(view, width: Terminal.width, color: Terminal.hasColor))
                }
            }
            repeat { try await self.show(node) } while try await self.shouldRepeat()
        }
    }

    private func show(_ node: NodeAPI) async throws {
        do {
            var (view, bytes) = try await node.decoded(StatusView.self, "/v1/status")
            let further = await Self.runWarnings(at: node)
            view.node.warnings += further
            if !further.isEmpty { bytes = try Self.replacingWarnings(in: bytes, with: view.node.warnings) }
            let text = {
                self.clear()
                printLine(StatusText.status(view, isWide: self.wide, width: Terminal.width, color: Terminal.hasColor))
            }
            self.watch ? try self.output.showNext(bytes, text: text) : try self.output.show(bytes, text: text)
            if view.mesh.quorum == false, !self.watch { throw CommandFailure("this node reaches no quorum") }
        } catch let failure as CommandFailure where self.watch && failure.isAbsence {
            // A watcher outlives the restart of its node.
            self.clear()
            printLine(failure.message)
        }
    }

    /// Stalled runs and frozen workers. What the node refuses or cannot tell quickly, as without a quorum, is left out.
    private static func runWarnings(at node: NodeAPI) async -> [String] {
        async let versions = try? node.decoded(VersionList.self, "/v1/versions", timeout: .seconds(1)).value
        async let workers = try? node.decoded(WorkerList.self, "/v1/workers", timeout: .seconds(1)).value
        return await (versions?.warnings ?? []) + (workers?.warnings ?? [])
    }

    /// Encoding the view again would drop the nulls, and the fields of a newer node.
    private static func replacingWarnings(in bytes: [UInt8], with warnings: [String]) throws -> [UInt8] {
        var status: JSONObject = try JSON.decode(JSONValue.self, from: bytes).object ?? [:]
        var node: JSONObject = status["node"]?.object ?? [:]
        node["warnings"] = JSONValue.array(warnings.map(JSONValue.string))
        status["node"] = JSONValue.object(node)
        return JSON.encode(JSONValue.object(status))
    }

    private func clear() {
        if self.watch, Terminal.isInteractive { printRaw(Array("\u{1B}[H\u{1B}[2J".utf8)) }
    }

    private func shouldRepeat() async throws -> Bool {
        guard self.watch else { return false }
        try await Task.sleep(for: .seconds(1))
        return true
    }
}

struct MembersCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "members", abstract: "List the members of the mesh.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    @Flag(help: "Also show each member's CPUs, memory and GPUs.") var wide = false

    private struct Members: Decodable { var members: [MemberView] }

    func run() async throws {
        try await self.printResponse(Members.self, "/v1/members") { view in
            printLine(
                StatusText.members(
                    view.members, isWide: self.wide, width: Terminal.width, color: Terminal.hasColor))
        }
    }
}

/// Names the members that did not answer, and what follows from that.
func warn(ofSilent members: [String], _ consequence: String) {
    guard !members.isEmpty else { return }
    warn("no answer in time from \(printable(members.joined(separator: ", "))): \(consequence)")
}

/// Fails a list that lacks what lies in these partitions. Call it after printing the list.
func requireWholeList(leaderless count: Int) throws {
    guard count > 0 else { return }
    throw CommandFailure(
        "\(count) partitions have no reachable leader, so their actors are missing",
        hint: "try again, or see why with 'meshnode partitions --lacking'")
}

struct LeaveCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave", abstract: "Remove the node from the mesh and stop its daemon.",
        discussion: """
            The node first moves its leadership and replicas to other members. If that times out, the node stays in \
            the mesh and reports why. If the node will return soon, stop it or use 'drain' instead.
            """)

    /// For turns under way, once nothing holds the node back.
    private static let waitLimit = Duration.seconds(60)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Flag(help: "Leave immediately; the other members may lose quorum.") var force = false
    @Option(
        help: ArgumentHelp("How long to wait for leadership and replicas to move, up to 1h.", valueName: "DURATION"))
    var timeout = "2m"

    func run() async throws {
        let waitLimit = try Duration(self.timeout, of: "--timeout")
        try await self.withNode { node in
            _ = try await node.request(
                "POST", "/v1/leave?force=\(self.force)&timeout_ms=\(waitLimit.nanoseconds / 1_000_000)",
                timeout: waitLimit + NodeAPI.timeoutDefault)
            try await self.waitForEnd(of: node)
            try self.output.show(["state": "left"]) {
                printLine("left the mesh")
            }
        }
    }

    /// The daemon lets turns in flight end and tells the members before it goes.
    private func waitForEnd(of node: NodeAPI) async throws {
        let deadline = ContinuousClock.now + Self.waitLimit
        while ContinuousClock.now < deadline {
            do { _ = try await node.request("GET", "/healthz") } catch let failure as CommandFailure {
                // A connection that broke in the middle of the end counts as well: nobody is there.
                guard failure.status != .unreachable else { return }
                throw failure
            }
            try await Task.sleep(for: .milliseconds(100))
        }
        throw CommandFailure(
            "the node is leaving, but is still running after \(Self.waitLimit)",
            hint: "its log shows what it is waiting for",
            status: .timedOut)
    }
}
