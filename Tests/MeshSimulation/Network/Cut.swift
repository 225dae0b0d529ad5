/// A set of hosts, by index.
public struct HostSet: Hashable, Sendable {
    private var flags: [Bool]

    public init(_ members: some Sequence<Int>, of count: Int) {
        self.flags = Array(repeating: false, count: count)
        for member in members { self.flags[member] = true }
    }

    public func contains(_ host: Int) -> Bool { self.flags[host] }
    public var complement: HostSet { HostSet(self.flags.indices.filter { !self.flags[$0] }, of: self.flags.count) }
    public var members: [Int] { self.flags.indices.filter { self.flags[$0] } }
}

/// Traffic that does not pass, from one set of hosts to another. Two cuts make a symmetric partition.
public struct Cut: Sendable {
    public struct Traffic: OptionSet, Sendable {
        public let rawValue: UInt8
        public init(rawValue: UInt8) { self.rawValue = rawValue }
        public static let datagrams = Traffic(rawValue: 1)
        public static let streams = Traffic(rawValue: 2)
        public static let all: Traffic = [.datagrams, .streams]
    }

    /// Names the fault that made the cut, so that healing it removes what belongs to it.
    public var fault: Int
    public var from: HostSet
    public var to: HostSet
    public var traffic: Traffic

    public init(fault: Int, from: HostSet, to: HostSet, traffic: Traffic = .all) {
        self.fault = fault
        self.from = from
        self.to = to
        self.traffic = traffic
    }

    public func blocks(_ traffic: Traffic, from: Int, to: Int) -> Bool {
        !self.traffic.isDisjoint(with: traffic) && self.from.contains(from) && self.to.contains(to)
    }
}
