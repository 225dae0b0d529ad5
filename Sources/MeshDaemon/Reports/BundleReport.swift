internal import Logging
package import MeshAPI

/// A node's part of `doctor --bundle`. Its reader is a stranger, so it has no secrets, and no text of runs or programs.
package struct BundleReport: Encodable {
    private let version = Daemon.version
    private let commit = BuildCommit.value
    private let kernel: String?
    private let settings: [String: String]
    private let crash: Crash?
    private var doctor: DoctorView
    private var status: StatusView?
    private var log: [String]?

    /// Without a daemon, this is all that there is.
    package init(_ configuration: NodeConfiguration, doctor: DoctorView) {
        let kernel = try? FileIO.read("/proc/version", limit: 4096)
        self.kernel = kernel.map { String(decoding: $0.dropLast(), as: UTF8.self) }
        self.settings = Dictionary(
            uniqueKeysWithValues: Setting.all.map { setting in
                let value = setting.show(configuration)
                // A URL can hold a password or a token, and so can the free text of a KEY=VALUE.
                let isWithheld = setting.isSecret && !value.isEmpty || value.contains("://") || value.contains("=")
                return (setting.name, isWithheld ? DaemonLog.withheld : value)
            })
        self.crash = CrashFiles(directory: configuration.data).last
        self.doctor = doctor
    }

    static func collect(from node: NodeService, _ configuration: NodeConfiguration) async -> JSONValue {
        var configuration = configuration
        configuration.logLevel = LogLevel.shared.value
        var node = node
        node.quotesPrograms = false
        var report = BundleReport(configuration, doctor: await node.doctor())
        var status = await node.status()
        status.members = status.members.map { member in
            var member = member
            member.tags = member.tags.mapValues { _ in DaemonLog.withheld }
            // What the node has measured is also in `hardware`.
            member.capabilities = member.capabilities.mapValues { _ in DaemonLog.withheld }
            return member
        }
        report.status = status
        report.log = DaemonLog.shared.lines
        return Secrets.logRedactor.redact((try? JSON.decode(JSONValue.self, from: JSON.encode(report))) ?? .null)
    }
}
