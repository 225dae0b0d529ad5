/// The uv workspace around a project, and the files of it that the project's installation needs.
struct UvWorkspace {
    private typealias Package = [(keys: [String], text: String)]

    /// Where a version has these files. The installer looks for them there.
    static let directory = ".meshnode-workspace"

    let root: String
    /// Files and whole directories, relative to the root. The root itself is the empty path.
    private var needed: Set<String> = ["pyproject.toml", "uv.lock", "uv.toml", ".python-version"]
    /// The directories of the members.
    private var members: Set<String> = []

    /// Nil unless the lock has a member in the directory `member`, which is relative to the root.
    init?(root: String, member: String, lock bytes: [UInt8]) {
        self.root = root
        // The lines that name archives are nearly all of a lock.
        let lines = bytes.split(separator: 0x0A)
            .filter { !$0.starts(with: "    { url = ".utf8) && !$0.starts(with: "sdist = ".utf8) }
        let lock = TOMLValues(String(decoding: Array(lines.joined(separator: [0x0A])), as: UTF8.self))
        let packages = Dictionary(grouping: lock.below("package"), by: \.keys.first).values.map { values in
            values.map { (keys: Array($0.keys.dropFirst()), text: $0.text) }
        }
        let byName = Dictionary(grouping: packages) { $0.first { $0.keys == ["name"] }?.text ?? "" }
        let members = lock.texts("manifest.members")
        guard let own = members.first(where: { byName[$0]?.first.flatMap(Self.path) == member }) else { return nil }
        self.members = Set(members.flatMap { byName[$0] ?? [] }.compactMap(Self.path))
        let others = Self.names(neededBy: own, in: byName).subtracting([own, "meshnode"])
        self.needed.formUnion(others.flatMap { byName[$0] ?? [] }.compactMap(Self.path) + [member + "/pyproject.toml"])
    }

    /// - Parameter path: relative to the root.
    func needs(_ path: String) -> Bool {
        if self.needed.contains(where: { $0.hasPrefix(path + "/") }) { return true }
        let ancestors = sequence(first: path) {
            $0.isEmpty ? nil : String($0[..<($0.lastIndex(of: "/") ?? $0.startIndex)])
        }
        let owner = ancestors.first { self.needed.contains($0) || self.members.contains($0) }
        return owner.map(self.needed.contains) ?? false
    }

    /// It follows the extras that are asked for, and no groups for development.
    private static func names(neededBy member: String, in packages: [String: [Package]]) -> Set<String> {
        var pending = [(name: member, list: ["dependencies"])]
        var seen: Set<[String]> = []
        while let (name, list) = pending.popLast() {
            guard seen.insert([name] + list).inserted else { continue }
            for package in packages[name] ?? [] {
                let values = package.filter { $0.keys.starts(with: list) && $0.keys.count > list.count + 1 }
                for entry in Dictionary(grouping: values, by: { $0.keys[list.count] }).values {
                    guard let next = entry.first(where: { $0.keys[list.count + 1] == "name" })?.text else { continue }
                    let extras = entry.filter { $0.keys[list.count + 1] == "extra" }
                    pending.append((next, ["dependencies"]))
                    for extra in extras { pending.append((next, ["optional-dependencies", extra.text])) }
                }
            }
        }
        return Set(seen.compactMap(\.first))
    }

    /// Nil for a package from a URL.
    private static func path(of package: Package) -> String? {
        let text = package.first { $0.keys.first == "source" }?.text
        return text == "." ? "" : text?.contains("://") == false ? text : nil
    }
}
