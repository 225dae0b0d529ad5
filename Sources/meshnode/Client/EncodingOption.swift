internal import ArgumentParser
internal import MeshAPI
internal import MeshCore

/// The option `--encoding`.
struct EncodingOption: ParsableArguments {
    @Option(
        name: .customLong("encoding"),
        help: ArgumentHelp(
            "The encoding of text files without a byte order mark, such as windows-1252 or gbk. Default UTF-8.",
            valueName: "NAME"))
    var name: String?

    var encoding: TextEncoding? { self.name.flatMap { try? TextEncoding(named: $0) } }

    func validate() throws {
        do throws(MeshError) { _ = try self.name.map(TextEncoding.init(named:)) } catch {
            throw ValidationError("\(error.message); \(error.hint)")
        }
    }

    /// Of several files, those with letters in UTF-8 are not meant, since one option cannot name two encodings.
    static func isMeant(oneOfSeveral bytes: [UInt8]) -> Bool {
        String(validating: bytes, as: UTF8.self) == nil || bytes.allSatisfy { $0 < 0x80 }
    }
}
