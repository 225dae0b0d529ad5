/// The valid name of a timer. Names compare as bytes, as on a mesh; `String` takes two spellings of `é` for one.
package struct TimerName: Hashable, Comparable, Sendable {
    private let bytes: [UInt8]

    package init(_ text: String, at path: String) throws(ActorError) {
        self.bytes = Array(text.utf8)
        guard (1...128).contains(self.bytes.count), self.bytes.allSatisfy({ $0 >= 0x20 }) else {
            throw ActorError(
                .invalidArgument, path: path, "the name of a timer must have 1 to 128 bytes, and no control characters")
        }
    }

    package var text: String { String(decoding: self.bytes, as: UTF8.self) }

    package static func < (left: Self, right: Self) -> Bool { left.bytes.lexicographicallyPrecedes(right.bytes) }
}

extension Duration {
    /// Only for a duration that has passed `check`.
    package var millisecondsRoundedUp: Int { Int((self / .milliseconds(1)).rounded(.up)) }

    /// Applies the limits of a mesh everywhere, so that code which works in process also works there.
    package func check(least: Duration, at path: String, _ what: @autoclosure () -> String) throws(ActorError) {
        guard (least...Duration.seconds(365 * 86400)).contains(self) else {
            throw ActorError(.invalidArgument, path: path, "\(what()) must be from \(least) to one year")
        }
    }

    /// The milliseconds of a delay or an interval, which is checked first.
    package func milliseconds(least: Duration = .zero, at path: String, _ what: @autoclosure () -> String)
        throws(ActorError) -> Int
    {
        try self.check(least: least, at: path, what())
        return self.millisecondsRoundedUp
    }
}
