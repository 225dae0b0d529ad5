internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

/// Reads the `emit` of a worker's answer.
enum TurnEvents {
    private static let nameBytesMax = 128

    /// - Parameter count: how many events the actor's class keeps, if it says so.
    static func changes(_ list: [UInt8]?, keeping count: UInt32?) throws(TurnFailure) -> [StateChange] {
        guard let list, list.first != UInt8(ascii: "n") else { return [] }
        guard let places = jsonElements(of: list) else { throw .invalidAnswer("emit of its answer is not a list") }
        var changes: [StateChange] = []
        for (index, place) in places.enumerated() {
            do throws(JSONFields.Mistake) {
                let event = try self.event(Array(list[place]), of: "emit[\(index)] of its answer")
                changes.append(StateChange(event, keeping: count ?? StateChange.keptEventsDefault))
            } catch { throw .invalidAnswer("\(error)") }
        }
        return changes
    }

    /// The data keeps the bytes that the worker wrote.
    private static func event(_ text: [UInt8], of place: String) throws(JSONFields.Mistake) -> ActorEvent {
        var fields = try JSONFields(text, of: place)
        fields.dropNulls()
        guard let name = try fields.string("name", bytesMax: Self.nameBytesMax), !name.isEmpty else {
            throw JSONFields.Mistake("\(place) has no name")
        }
        let data = fields.value("data") ?? Array("null".utf8)
        let isKept = try fields.flag("keep", default: true)
        try fields.end()
        guard String(validating: data, as: UTF8.self) != nil else {
            throw JSONFields.Mistake("data of \(place) is not UTF-8")
        }
        var json = Array(#"{"name":"#.utf8)
        json += JSON.encode(name)
        json += #","data":"#.utf8
        json += ExecLine.onOneLine(data)
        json.append(UInt8(ascii: "}"))
        return ActorEvent(json: json, isKept: isKept)
    }
}
