public import MeshAPI
public import MeshCore
internal import MeshMailboxes

extension Runtime: MessageIntake {
    /// Like `call` and `send`, but the messages share each lock on their way to the shards. System actors take none.
    public func submit(_ submissions: [Submission]) -> [UInt64?] {
        let ids = MessageID.drawn(submissions.count)
        var requests: [(index: Int, request: MessageOrder)] = []
        var waiters: [Requests.Waiter] = []
        for (index, submission) in submissions.enumerated() {
            do {
                try self.refuseSystemActor(at: submission.message.path)
                try submission.message.validate(isCall: submission.isCall)
            } catch {
                submission.fail(error)
                continue
            }
            let request = self.order(submission.message, isCall: submission.isCall, id: ids[index])
            let done = submission.done
            requests.append((index, request))
            waiters.append(
                Requests.Waiter(want: request.want, deadline: request.waitLimit) { answer in
                    if let reply = request.reply(in: answer) { return done(.succeeded(reply)) }
                    done(.unfinished { try await self.complete(request, after: answer) })
                })
        }
        var numbers = [UInt64?](repeating: nil, count: submissions.count)
        var routed: [PartitionRouter.Request] = []
        for ((index, request), number) in zip(requests, self.requests.add(waiters)) {
            guard let number else { continue }
            numbers[index] = number
            routed.append(self.partitions.request(number, request.letter, request.delivery, deadline: request.deadline))
        }
        self.partitions.route(routed)
        return numbers
    }

    public func abandon(_ number: UInt64, to path: ActorPath) {
        if self.requests.remove(number) { self.partitions.abandon(number, to: path) }
    }
}
