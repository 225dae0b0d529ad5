internal import MeshAPI
internal import MeshRuns
internal import MeshWorkspaces

/// Protects the lines that are not UTF-8. They are read as Windows-1252, but may be in any encoding, such as GBK.
enum GuessedText {
    static let advice =
        "use ASCII or an escape sequence, or first convert the file from its real encoding with a program such as iconv"

    /// Throws if the new version is UTF-8 and has letters that were only guessed. Their real bytes would be lost.
    static func checkIsNotConverted(_ old: [UInt8], to new: [UInt8], at path: WorkPath) throws(AgentError) {
        guard let text = String(validating: new, as: UTF8.self) else { return }
        let lines = old.split { $0 == 0x0A || $0 == 0x0D }.filter { String(validating: $0, as: UTF8.self) == nil }
        let guessed = Self.words(in: TextFile(Array(lines.joined(separator: [0x0A])), in: .plain).text)
        guard !guessed.isDisjoint(with: Self.words(in: text)) else { return }
        throw AgentError(
            .invalidArguments,
            "\(path) is not UTF-8, and was read as Windows-1252, which may be wrong; this content can only be saved as "
                + "UTF-8, which could damage its letters, so the file is unchanged",
            hint: "change it with edit; " + Self.advice)
    }

    /// The runs of characters beyond ASCII, up to the last one that Windows-1252 has.
    private static func words(in text: String) -> Set<[Unicode.Scalar]> {
        Set(text.unicodeScalars.split { $0.isASCII || $0 > "™" }.map { Array($0) })
    }
}
