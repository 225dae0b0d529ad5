internal import MeshAPI
internal import MeshAgents

/// Whether the programs that read documents are installed.
enum ExtractorChecks {
    static func findings() -> [Finding] {
        Extractor.all.map { extractor in
            guard !extractor.isInstalled else {
                return Finding(.fine, "documents", extractor.program, "is installed, and reads \(extractor.format)")
            }
            return Finding(
                .warning, "documents", extractor.program,
                "is not in PATH, so RAG and read_file cannot read \(extractor.format)", fix: extractor.installation)
        }
    }
}
