internal import FoundationEssentials
internal import Glibc
internal import MeshCore
internal import MeshDaemon

/// Where `meshnode dev` keeps a user's meshes, and how other commands find one that is running.
///
/// Each project directory has a mesh of its own. `running/` has a link to the data of each mesh that was started and
/// not stopped; a link that a killed `dev` left behind leads to no listening node.
struct DevRegistry {
    private let home: String?

    init(environment: [String: String]) { self.home = environment["HOME"].flatMap { $0.isEmpty ? nil : $0 } }

    private var root: String? { self.home.map { $0 + "/.local/share/meshnode-dev" } }

    /// The default data directory for a project; nil without a home directory.
    func data(for project: String) -> String? { self.root.map { $0 + "/" + Self.key(of: project) } }

    func register(_ data: String, for project: String) throws {
        guard let root = self.root else { return }
        _ = try DataDirectory(creating: root + "/running")
        self.unregister(project)
        try FileManager.default.createSymbolicLink(
            atPath: "\(root)/running/\(Self.key(of: project))", withDestinationPath: data)
    }

    func unregister(_ project: String) {
        guard let root = self.root else { return }
        _ = unsafe unlink("\(root)/running/\(Self.key(of: project))")
    }

    /// The node for a command that names none, unless the default data directory has a socket: a node of the current
    /// directory's project, else of the mesh that was started last.
    var fallbackNode: DevNode? {
        guard let running = self.root.map({ $0 + "/running/" }),
            let keys = try? FileManager.default.contentsOfDirectory(atPath: running),
            unsafe access(defaultDataDirectory(home: self.home) + "/api.sock", F_OK) != 0, errno == ENOENT
        else { return nil }
        let parts = FileManager.default.currentDirectoryPath.split(separator: "/")
        let enclosing = parts.indices.reversed().map { Self.key(of: "/" + parts[...$0].joined(separator: "/")) }
        let started = { (key: String) in
            (try? FileManager.default.attributesOfItem(atPath: running + key))?[.modificationDate] as? Date
                ?? .distantPast
        }
        for key in enclosing.filter(keys.contains) + keys.sorted(by: { started($0) > started($1) }) {
            guard let data = try? FileManager.default.destinationOfSymbolicLink(atPath: running + key) else { continue }
            if let node = DevNode.all(in: data).first(where: \.isListening) { return node }
        }
        return nil
    }

    /// Short, because the path of a socket is limited: the start of the directory's name, and a hash of its path.
    private static func key(of project: String) -> String {
        let name = (project.split(separator: "/").last ?? "").filter { $0.isASCII && ($0.isLetter || $0.isNumber) }
        return "\(name.prefix(12))-\(hexadecimal(sipHash24(project.utf8, key: (0, 0))).prefix(8))"
    }
}
