import MeshCore
import Testing

@testable import MeshEngine
@testable import MeshJournal

@Test("runs count against the backlog while a new leader reads their keys, and one that ends meanwhile stays away")
func backlogWhileReading() {
    let partition = Partition(index: 0)
    let work = RunWork(
        agent: "a", created: 0, dispatch: 0, needsWorker: false, hasBegun: false, stage: .gated(suspect: nil))
    var backlog = Backlog()
    for run in ["kept", "ends", "gone"] { backlog.set(work, of: run, in: partition, at: 0) }
    backlog.beginReading(partition)
    #expect(backlog.waiting["a"] == 3)
    backlog.set(nil, of: "ends", in: partition, at: 0)
    backlog.set(work, of: "new", in: partition, at: 0)
    for run in ["kept", "ends", "found"] { backlog.read(work, of: run, in: partition, at: 0) }
    backlog.endReading(partition)
    #expect(backlog.entries.keys.sorted() == ["found", "kept", "new"])
}
