package import MeshAPI

/// The secrets among a version's variables apply only to that version's runs and programs.
extension Secrets {
    package static func add(_ secrets: [String], of release: ReleaseID) {
        self.add(secrets, to: release.whole.description)
    }

    /// For text that belongs to this version, or to none.
    package static func redactor(of release: ReleaseID?) -> Redactor {
        self.lastRedactor(in: release?.whole.description)
    }

    /// Executes a run or a program of this version, or of none.
    package static func within<Value>(_ release: ReleaseID?, _ body: () async throws -> Value) async rethrows -> Value {
        try await self.$scope.withValue(release?.whole.description ?? "") { try await body() }
    }
}
