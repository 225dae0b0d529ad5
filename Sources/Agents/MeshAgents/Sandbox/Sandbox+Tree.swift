internal import MeshAPI
internal import MeshRuns
package import MeshSandbox
internal import MeshWorkspaces

extension Sandbox {
    /// Why this node cannot confine a program, with a workspace if there are `trees`. Nil if it has just done so.
    package static func obstacle(in trees: TreeCache?) async -> String? {
        func trial(in tree: WorkTree?) async throws -> SandboxCall.Result {
            var job = Job(command: ["true"])
            if let tree { job.use(tree, reserve: 0) }
            return try await SandboxCall(try Sandbox(limits: nil).withOffered, job, timeout: .seconds(20))
                .run(input: [], guardian: nil)
        }
        do {
            let result: SandboxCall.Result
            if let trees {
                result = try await trees.withTree(for: trees.emptyDraft) { try await trial(in: $0) }
            } else {
                result = try await trial(in: nil)
            }
            return result.status == 0 && result.limit == nil ? nil : "the program 'true' has failed in it"
        } catch { return AgentError(wrapping: error).message }
    }
}

extension Sandbox.Job {
    mutating func use(_ tree: WorkTree, reserve: Int) {
        self.tree = tree.path
        self.used = [tree.manifest.size, tree.manifest.count]
        self.reserve = reserve
        self.layer = tree.layer.map {
            tree.path.dropLast(tree.name.count) + $0.claim.name + "/" + SharedLayer.directoryName
        }
    }
}
