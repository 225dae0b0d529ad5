internal import FoundationEssentials
internal import MeshAPI

/// The file that `--env-file` names. It gets a value of the shell only on request, or if it has no other.
struct DeployVariables {
    let path: String
    let fromShell: [String]

    static func isOfNodes(_ variable: String) -> Bool { variable.hasPrefix("MESHNODE_") }

    func read() throws -> [String: String] {
        let shell = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
        let bytes = try readInput(self.path, limit: 256 << 10)
        let uses = EnvFile(bytes: bytes, inherited: [:], prefersOwn: true).outerUses
        let taken = Set(self.fromShell + uses.filter { !$0.hasDefault }.map { $0.name })
        let file = EnvFile(bytes: bytes, inherited: shell.filter { taken.contains($0.key) }, prefersOwn: true)
        if let problem = file.problems.first {
            throw CommandFailure("\(self.path): " + problem.replacing(" is skipped", with: ""), status: .usage)
        }
        if let unused = self.fromShell.first(where: { name in !file.outerUses.contains { $0.name == name } }) {
            throw CommandFailure(
                printable("--from-shell names \(unused), but \(self.path) leaves no ${\(unused)} to the shell"),
                hint: printable("write a line such as \(unused)=${\(unused)}"), status: .usage)
        }
        for use in file.outerUses where !Self.isOfNodes(use.variable) {
            let subject = printable("\(self.path): \(use.variable) uses ${\(use.name)}")
            let fix = printable("set it in the file, or pass --from-shell \(use.name)")
            guard use.name == use.variable || file.variables[use.name] == nil else {
                throw CommandFailure(
                    "\(subject), which the file sets further down", hint: "set \(use.name) first", status: .usage)
            }
            switch (self.fromShell.contains(use.name), shell[use.name] != nil, use.hasDefault) {
            case (true, true, _), (_, false, true): break
            case (true, false, false): throw CommandFailure("\(subject), which this shell does not set", status: .usage)
            case (false, true, _):
                let value = taken.contains(use.name) ? "this shell's value" : "its default, not this shell's value"
                warn("\(subject), and gets \(value); \(fix)")
            case (false, false, false):
                throw CommandFailure(
                    "\(subject), which is not set",
                    hint: "set it in the file, or write ${\(use.name):-} if it may be empty", status: .usage)
            }
        }
        for name in file.variables.keys.sorted() where Self.isOfNodes(name) {
            warn(printable("\(self.path): \(name) is left out, since the nodes have their own settings"))
        }
        return file.variables.filter { !Self.isOfNodes($0.key) }
    }
}
