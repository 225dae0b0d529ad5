extension WeightsCache {
    /// The pin that this node's files make up. Nil unless it has them all, from one commit, as the definition demands.
    func pin(of sources: HubSources) async throws -> WeightsPin? {
        guard !sources.files.isEmpty else { return nil }
        var pin = WeightsPin(source: sources.name, commit: nil, checksums: [:])
        var commits = Set<String?>()
        for file in sources.files {
            let path = self.path(of: file)
            guard let checksum = try await self.checksum(at: path), checksum == sources.demanded[file.name] ?? checksum
            else { return nil }
            let commit = file.namedCommit ?? self.commit(at: path)
            if sources.isWithSource(file), !self.isCopiedByHand(path) { commits.insert(commit) }
            sources.add(file, checksum: checksum, commit: commit, to: &pin)
        }
        return commits.count <= 1 ? pin : nil
    }
}
