// If no value is written twice, every answer says which write it saw, and nothing has to be searched for. A write, the swaps that
// build on it and all who saw one of these are a chain: its order is given, and nothing else can happen in between. So the history is
// linearizable exactly if the times allow the order within each chain, and some order of the chains.

extension RegisterModel {
    /// Of operations that happen together, in whatever order.
    private struct Times {
        var lastCall = Int64.min
        var firstEnd = Int64.max

        mutating func add(_ other: Times) {
            self.lastCall = max(self.lastCall, other.lastCall)
            self.firstEnd = min(self.firstEnd, other.firstEnd)
        }

        /// If any order of several is possible, then that of their ranks.
        var rank: (Int64, Int64) { (min(self.firstEnd, self.lastCall), self.lastCall) }
    }

    /// One value: who wrote it, who saw it and left it, and what swaps made of it.
    private struct Reign {
        var writers = 0
        var writer = Times()
        var readers = Times()
        var successors: [ValueID] = []
    }

    public static func decision(on operations: [TimedOperation<Operation>]) -> Bool? {
        var reigns = [Self.initial: Reign(writers: 1, writer: Times(firstEnd: .min))]
        var heads = [Self.initial]
        // Those of unknown outcome that are left have been seen, so they have happened.
        for operation in Self.narrowed(operations) {
            let times = Times(lastCall: operation.call, firstEnd: max(operation.call, operation.end ?? .max))
            let written: ValueID
            switch operation.operation {
            case .read(nil): continue
            case .read(let value?):
                reigns[value, default: Reign()].readers.add(times)
                continue
            case .cas(let old, _, let answer?) where !answer.swapped && answer.value != old && operation.end != nil:
                reigns[answer.value, default: Reign()].readers.add(times)
                continue
            case .write(let value, let answer) where answer ?? value == value:
                heads.append(value)
                written = value
            case .cas(let old, let new, let answer)
            where answer == (operation.end == nil ? nil : Operation.Answer(value: new, swapped: true)):
                reigns[old, default: Reign()].successors.append(new)
                written = new
            case .write, .cas: return nil
            }
            reigns[written, default: Reign()].writers += 1
            reigns[written]?.writer = times
        }
        guard reigns.values.allSatisfy({ $0.writers <= 1 }) else { return nil }
        let chains = heads.map { Self.takeChain(from: $0, outOf: &reigns) }
        // What is left was never written, or swapped in for a value that another swap has replaced.
        guard reigns.isEmpty, chains.allSatisfy(Self.mayFollowEachOther) else { return false }
        let wholes = chains.map { $0.reduce(into: Times()) { $0.add($1) } }
        return Self.mayFollowEachOther(wholes.sorted { $0.rank < $1.rank })
    }

    private static func takeChain(from head: ValueID, outOf reigns: inout [ValueID: Reign]) -> [Times] {
        var chain: [Times] = []
        var next: ValueID? = head
        while let value = next, let reign = reigns.removeValue(forKey: value) {
            chain += [reign.writer, reign.readers]
            next = reign.successors.first
        }
        return chain
    }

    /// Nothing was over before something was called that stands before it.
    private static func mayFollowEachOther(_ order: [Times]) -> Bool {
        var before = Times()
        return order.allSatisfy { times in
            defer { before.add(times) }
            return before.lastCall <= times.firstEnd
        }
    }
}
