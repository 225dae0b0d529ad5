#if DEBUG
    /// The quantities that both a partition's totals and its actors' records count. Debug builds assert that they agree.
    struct MailboxSums: AdditiveArithmetic, Sendable {
        var messages: Int128 = 0
        var bytes: Int128 = 0
        var timers: Int128 = 0

        static let zero = MailboxSums()

        static func + (left: Self, right: Self) -> Self {
            Self(
                messages: left.messages + right.messages, bytes: left.bytes + right.bytes,
                timers: left.timers + right.timers)
        }

        static func - (left: Self, right: Self) -> Self {
            Self(
                messages: left.messages - right.messages, bytes: left.bytes - right.bytes,
                timers: left.timers - right.timers)
        }
    }

    extension PartitionTotals {
        var sums: MailboxSums {
            MailboxSums(messages: Int128(self.messages), bytes: Int128(self.messageBytes), timers: Int128(self.timers))
        }
    }

    extension ActorRecord {
        var sums: MailboxSums {
            MailboxSums(messages: Int128(self.count), bytes: Int128(self.byteCount), timers: Int128(self.timerCount))
        }
    }
#endif
