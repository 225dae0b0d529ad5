internal import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshWorkers

// A browser's token calls only the methods that are marked for it. The activation checks that again before the turn.
extension ActorMethods {
    private static let members: Set<String> = ["$method", "args", "exact"]

    /// An actor or a method that does not exist gets the same error, so a token learns nothing of the others.
    package func checkIsOpenToBrowsers(_ method: String, at path: ActorPath) throws {
        let spec = self.mesh.allDefinitions.resolve(path)?.definition.flatMap(self.hub.spec)
        guard spec?.contract?.isOpenToBrowsers(method) != true else { return }
        throw AccessError(
            .forbidden, "\(path) has no method '\(printable(String(method.prefix(64))))' for browsers",
            hint: "a token calls only the methods that the actor's class marks with 'browser'")
    }

    /// Takes only a call whose names have no escapes and occur once, so that every SDK finds the method that was checked.
    package func check(browsersBody body: [UInt8], at path: ActorPath) throws {
        guard let members = jsonMembers(of: body), members.keys.allSatisfy(Self.members.contains),
            let name = members["$method"].map({ body[$0] }), !name.contains(UInt8(ascii: "\\")),
            let method = try? JSON.decode(String.self, from: name)
        else {
            throw AccessError(
                .forbidden, "a browser's token sends only calls of methods",
                hint: #"add ?method=NAME, or write {"$method":"NAME","args":{…}} without escapes in these names"#)
        }
        try self.checkIsOpenToBrowsers(method, at: path)
        _ = try self.body(calling: method, with: members["args"].map { Array(body[$0]) } ?? [], at: path)
    }
}
