/// Which of the daemon's variables a program inherits.
///
/// It travels as a variable in the program's definition, so it needs no change of a stored format.
package struct Inheritance: Sendable {
    package static let variable = "MESHNODE_INHERIT"
    package static let expectation = "must list names of variables; a final * matches any rest"

    /// Without these, few programs work.
    private static let basics = ["PATH", "HOME", "USER", "LANG", "LC_*", "TZ", "TMPDIR"]

    /// A leading `!` excludes a name.
    private let patterns: [String]

    /// The basic variables and these. Nil if one is not a name.
    package init?(only names: [String]) {
        let isName = { (name: String) in
            !name.isEmpty
                && name.utf8.dropLast(name.hasSuffix("*") ? 1 : 0).allSatisfy { $0.isAlphanumeric || $0 == 0x5F }
        }
        guard names.count <= 256, names.allSatisfy(isName) else { return nil }
        self.patterns = Self.basics + names
    }

    package init(allBut names: Set<String>) { self.patterns = ["*"] + names.sorted().map { "!" + $0 } }

    /// Without the variable, a program inherits all.
    package init(text: String?) { self.patterns = (text ?? "*").split(separator: ",").map(String.init) }

    package var text: String { self.patterns.joined(separator: ",") }

    package func includes(_ name: String) -> Bool {
        !Secrets.meshVariables.contains(name) && name != Self.variable && !self.patterns.contains("!" + name)
            && self.patterns.contains { $0.hasSuffix("*") ? name.hasPrefix($0.dropLast()) : name == $0 }
    }
}
