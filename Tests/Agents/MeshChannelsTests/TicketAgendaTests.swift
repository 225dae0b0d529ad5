import Testing

@testable import MeshChannels

struct TicketAgendaTests {
    @Test("a ticket's task and its expiry exclude each other, and other tickets go on")
    func expiry() {
        var agenda = TicketAgenda()
        let hasBegun = agenda.beginExpiry(of: 1)
        agenda.enqueue(1)
        agenda.enqueue(2)
        let during = [agenda.next(), agenda.next()]
        agenda.didExpire()
        let after = agenda.next()
        let beginsAgain = agenda.beginExpiry(of: 1)
        #expect(hasBegun && !beginsAgain)
        #expect(during == [2, nil])
        #expect(after == 1)
    }
}
