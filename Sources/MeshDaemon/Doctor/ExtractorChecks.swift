internal import MeshAPI
internal import MeshKnowledge

/// Whether the programs that read documents are installed.
enum ExtractorChecks {
    static func findings() async -> [Finding] {
        var findings: [Finding] = []
        for extractor in Extractor.all {
            let name = extractor.name
            let format = extractor.format
            guard let isUsable = await extractor.isUsable() else {
                findings.append(Finding(.warning, "documents", name, "did not answer in time", fix: "try again"))
                continue
            }
            findings.append(
                isUsable
                    ? Finding(.fine, "documents", name, "is installed, and reads \(format)")
                    : Finding(
                        .warning, "documents", name, "is missing; RAG and read_file need it for \(format)",
                        fix: extractor.installation))
        }
        return findings
    }
}
