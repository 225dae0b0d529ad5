internal import ArgumentParser
internal import MeshAPI
internal import MeshAgents
internal import MeshClient
internal import MeshKnowledge

/// The option `--encoding`.
struct EncodingOption: ParsableArguments {
    @Option(
        name: .customLong("encoding"),
        help: ArgumentHelp(
            "The encoding of text files that are not Unicode, such as windows-1250 or gbk.", valueName: "NAME"))
    var name: String?

    var encoding: NamedEncoding? { self.name.flatMap { try? NamedEncoding($0) } }

    func validate() throws {
        do throws(AgentError) { _ = try self.name.map(NamedEncoding.init) } catch { throw ValidationError("\(error)") }
    }

    static func warnOfGuess(in path: String) { warn(printable("\(path): \(CaseFile.guessWarning) with --encoding")) }
}
