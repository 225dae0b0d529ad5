internal import MeshCore
internal import MeshMailboxes

extension PartitionNode {
    /// - Parameter deadline: on the same clock as the configuration's.
    func request(_ number: UInt64, _ letter: Letter, _ delivery: MessageRequest.Delivery, deadline: Instant)
        -> PartitionRouter.Request
    {
        let isRead = self.hosted.kinds.onlyReads(letter)
        return PartitionRouter.Request(
            number: number, partition: self.configuration.placement.partition(of: letter.path), letter: letter,
            delivery: delivery, deadline: deadline, isRead: isRead,
            isMethodRead: isRead && self.hosted.kinds.methods(at: letter.path) != nil)
    }

    /// For a client's task.
    func route(_ number: UInt64, _ letter: Letter, _ delivery: MessageRequest.Delivery, deadline: Instant) {
        let request = self.request(number, letter, delivery, deadline: deadline)
        self.surroundings.service(of: request.partition)?.route(.request(request), from: .client)
    }

    /// For the reader of a client's socket. Each shard's router takes its share of the requests in one step.
    func route(_ requests: [PartitionRouter.Request]) {
        for lane in self.surroundings.lanes {
            let share = requests.filter { self.surroundings.service(of: $0.partition) === lane.service }
            lane.service.route(share.lazy.map { .request($0) }, from: requests.count == 1 ? .reader : .other)
        }
    }

    /// Nobody waits for that request to the path any more.
    func abandon(_ number: UInt64, to path: ActorPath) {
        let partition = self.configuration.placement.partition(of: path)
        self.surroundings.service(of: partition)?.route(.cancel(number))
    }
}
