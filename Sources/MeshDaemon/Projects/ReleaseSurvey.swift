internal import MeshAPI
internal import MeshWorkers

/// Asks every member how far it is with a version.
struct ReleaseSurvey: MeshService {
    struct Question: Codable, Sendable {
        var release: ReleaseID
        /// Any node may have to run the version's tools or actors.
        var installs: Bool
        /// The variables that the version reads from a node's own environment.
        var keys: [String]

        func warnings(from answers: [Answer]) -> [String] {
            self.keys.compactMap { key in
                let nodes = answers.filter { $0.lacking.contains(key) }.map(\.node).joined(separator: ", ")
                return nodes.isEmpty
                    ? nil
                    : "\(key) is not set on \(nodes); set it in the environment of the daemons, since --env-file is only for workers"
            }
        }
    }

    struct Answer: Codable, Sendable {
        var node: String
        /// One for each of the version's workers that is attached there.
        var hellos: [WorkerHello]
        var lacking: [String]
        var installation: ReleaseInstaller.Status?
        /// The notes of its installers.
        var notes: [String]?
        /// The file with the version's Python dependencies, if that node has it.
        var pythonList: String?
    }

    private static let serviceName = "releases"

    let node: String
    let hub: WorkerHub
    let installer: ReleaseInstaller

    var name: String { Self.serviceName }

    /// A member that does not answer, or has no replicas, installs the version when it needs it.
    static func ask(_ question: Question, in mesh: any MeshClient) async -> [Answer] {
        await withTaskGroup(of: Answer?.self) { group in
            for node in mesh.members {
                group.addTask {
                    var question = question
                    if mesh.takesOnlyAskedWork(node) { question.installs = false }
                    let bytes = try? await mesh.request(
                        JSON.encode(question), of: Self.serviceName, on: node, timeout: .seconds(2))
                    return bytes.flatMap { try? JSON.decode(Answer.self, from: $0) }
                }
            }
            var answers: [Answer] = []
            for await case let answer? in group { answers.append(answer) }
            return answers.sorted { $0.node < $1.node }
        }
    }

    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard let question = try? JSON.decode(Question.self, from: request) else { return [] }
        var seen: Set<String?> = []
        var answer = Answer(
            node: self.node,
            hellos: self.hub.localHellos.filter {
                $0.release?.whole == question.release && seen.insert($0.worker).inserted
            },
            lacking: question.keys.filter { Secrets.environment[$0]?.isEmpty != false })
        if question.installs { answer.installation = await self.installer.status(of: question.release) }
        answer.notes = await self.installer.notes(of: question.release)
        answer.pythonList = await self.installer.pythonList(of: question.release)
        return JSON.encode(answer)
    }

    func receive(notice: [UInt8]) {}
}
