internal import MeshAPI
internal import MeshCore
internal import MeshRuntime

extension NodeService: MessageIntake {
    func submit(_ submissions: [Submission]) -> [UInt64?] {
        do { try self.requireReady() } catch {
            for submission in submissions { submission.fail(error) }
            return submissions.map { _ in nil }
        }
        return self.runtime.submit(submissions)
    }

    func abandon(_ number: UInt64, to path: ActorPath) { self.runtime.abandon(number, to: path) }
}
