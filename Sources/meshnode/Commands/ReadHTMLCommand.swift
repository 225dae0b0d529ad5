internal import ArgumentParser
internal import MeshKnowledge

/// The process in which a node parses HTML; see `HTMLPage`.
struct ReadHTMLCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: HTMLPage.command, shouldDisplay: false)

    @Argument var memoryBytes: UInt64

    func run() throws { printRaw(HTMLPage.serve(try readInput("-", limit: .max), memoryBytes: self.memoryBytes)) }
}
