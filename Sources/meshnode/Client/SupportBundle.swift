internal import Glibc
internal import MeshAPI
internal import MeshClient
internal import MeshDaemon

/// The file of `doctor --bundle`. It is YAML, so that a person can read it before sending it.
struct SupportBundle: Encodable {
    private enum CodingKeys: String, CodingKey {
        case created, client, missing, node, metrics
        case meshSettings = "mesh_settings"
    }

    private let created = wallTime(wallClock())
    private let client = VersionCommand.Versions()
    /// What could not be collected, and why.
    private(set) var missing: [String] = []
    private let node: JSONValue
    private var meshSettings: JSONValue?
    private var metrics: [String]?

    init(withoutDaemon report: BundleReport) throws {
        self.node = try JSON.decode(JSONValue.self, from: JSON.encode(report))
        self.missing = ["the status, the metrics and the log, since no daemon is running"]
    }

    init(from node: NodeAPI, timeout: Duration) async throws {
        self.node = try await node.decoded(JSONValue.self, "/v1/doctor/bundle", timeout: timeout).value
        do {
            let text = String(decoding: try await node.request("GET", "/metrics").body, as: UTF8.self)
            self.metrics = text.split(separator: "\n").filter { !$0.hasPrefix("#") }.map(String.init)
        } catch let failure as CommandFailure { self.missing.append("the metrics: \(failure.message)") }
        do {
            self.meshSettings = try await node.decoded(JSONValue.self, "/v1/settings", timeout: .seconds(3)).value
        } catch is CommandFailure { self.missing.append("the mesh's settings, since the meta group has not answered") }
    }

    func write(to path: String) throws {
        let text = try YAMLText.converting(JSON.encode(self))
        // The path lasts for the call.
        let file = unsafe open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw fileFailure("write", path, fix: "give --bundle a file in a writable directory") }
        defer { close(file) }
        // A pipe or a terminal has no end to seek.
        guard lseek(file, 0, SEEK_END) <= 0 else {
            throw CommandFailure(
                "\(path) exists, so no bundle was written", hint: "remove that file, or give --bundle another name")
        }
        try FileIO.writeAll(Array(text.utf8), to: file, path: path)
    }
}
