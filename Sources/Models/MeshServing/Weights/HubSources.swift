internal import FoundationEssentials

/// What a model takes from Hugging Face.
struct HubSources: Sendable {
    /// The parts of the source, and then the tokenizer.
    let files: [ModelSource.HubFile]
    /// A whole repository, if the engine downloads it and takes its revision from the mesh.
    let repository: ModelSource.HubFile?
    /// The checksums that the definition demands, by the files' names.
    let demanded: [String: String]
    /// `WeightsPin.source`. It is stored, and a model gets a new pin when it changes.
    let name: String

    /// Nil if there is nothing to pin.
    init?(_ deployment: Deployment) {
        guard let options = deployment.model else { return nil }
        let source = options.source?.hubFile
        let isWhole = source?.path.isEmpty == true
        let takesRevision =
            options.engine == nil
            ? deployment.command.contains { $0.contains("{revision}") } : !options.hasArgument("--revision")
        let all = (options.source?.parts ?? []) + [options.usedTokenizer].compactMap(\.self)
        self.files = all.compactMap(\.hubFile).filter { !$0.path.isEmpty }
        self.repository = isWhole && takesRevision ? source : nil
        var demanded: [String: String] = [:]
        if let source, !isWhole { demanded[source.name] = options.sha256 }
        self.demanded = demanded
        self.name = [source?.name, options.usedTokenizer?.hubFile?.name, options.sha256].compactMap(\.self)
            .joined(separator: " ")
        guard self.repository != nil || !self.files.isEmpty else { return nil }
    }

    /// Whether `WeightsPin.commit` applies to the file. A tokenizer may come from another repository.
    func isWithSource(_ file: ModelSource.HubFile) -> Bool {
        self.files.first.map { $0.repository == file.repository && $0.revision == file.revision } ?? false
    }

    func commit(of file: ModelSource.HubFile, in pin: WeightsPin) -> String? {
        self.isWithSource(file) ? pin.commit : pin.tokenizerCommit
    }

    func add(_ file: ModelSource.HubFile, checksum: String, commit: String?, to pin: inout WeightsPin) {
        pin.checksums[file.name] = checksum
        if self.isWithSource(file) { pin.commit = pin.commit ?? commit } else { pin.tokenizerCommit = commit }
    }
}

extension ModelOptions {
    /// Nil if the source is a directory or a repository, which has its own tokenizer.
    var usedTokenizer: ModelSource? {
        var isWhole = self.source?.hubFile?.path.isEmpty == true
        if case .path(let path)? = self.source {
            _ = FileManager.default.fileExists(atPath: path, isDirectory: &isWhole)
        }
        return isWhole ? nil : self.tokenizer
    }
}

extension ModelSource {
    var hubFile: HubFile? { if case .hub(let file) = self { file } else { nil } }
}

extension ModelSource.HubFile {
    /// Its key in `WeightsPin.checksums`.
    var name: String { "hf://\(self.repository)@\(self.revision)" + (self.path.isEmpty ? "" : "/" + self.path) }

    /// The revision, if it is a commit and so cannot move.
    var namedCommit: String? { isCommit(self.revision) ? self.revision : nil }
}

func isCommit(_ text: String) -> Bool { text.utf8.count == 40 && text.allSatisfy(\.isHexDigit) }
