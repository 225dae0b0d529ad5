internal import MeshJournal

// The effects of the exchanges that have left a window. Each run hands their list on to the next, in its cut.
extension SessionRun {
    /// A cut that leaves out nothing from `first` on, and lists the effects before it.
    ///
    /// - Parameter window: the exchanges from `first` on, with their messages.
    func cut(before first: Int, floor: Int, of conversation: Conversation, window: [Conversation.Entry]) async throws
        -> Cut
    {
        func latestCut(in entries: [Conversation.Entry]) -> Cut? {
            entries.last { $0.exchange.cut != nil }?.exchange.cut
        }
        let end = Place(exchange: first, message: 0)
        var latest = latestCut(in: window)
        let start = latest?.end.exchange ?? conversation.start(ofLast: Self.cutSearchMax, before: first)
        let older = start < first ? try await conversation.entries(in: start..<first).entries : []
        latest = latest ?? latestCut(in: older)
        let listedEnd = latest?.end ?? Place(exchange: 0, message: 0)
        var transcript = Transcript()
        transcript.omit((older + window).flatMap { $0.exchange.omitted ?? [] })
        var lines = latest?.index.filter { $0.isEffect == true } ?? []
        // That cut may have covered calls that the window shows again.
        let shown = window.flatMap(\.exchange.messages).filter { $0.place < listedEnd }
        for line in transcript.effectLines(for: shown) {
            guard let same = lines.lastIndex(where: { $0.id == line.id && $0.call == line.call }) else { continue }
            lines.remove(at: same)
        }
        for entry in older where entry.position >= listedEnd.exchange {
            lines += transcript.effectLines(
                for: try await conversation.load(entry).messages.filter { $0.place >= listedEnd })
        }
        var cut = Cut(floor: floor, end: end, talkStart: first)
        cut.list(lines, bytesMax: Transcript.indexBytesMax)
        return cut
    }
}
