internal import Logging
internal import MeshCore
internal import MeshMembership
internal import MeshTransport

extension Daemon {
    func saveAddresses(bound: Endpoint) throws {
        let addresses = Addresses(
            bound: bound, advertised: self.network.address, http: self.state.http, socket: self.directory.apiSocket)
        try self.directory.save(addresses: addresses.json)
    }

    /// Writes `addresses.json` again whenever the node advertises another address.
    func followAddress(_ addresses: MeshNetwork.Addresses) async {
        var saved = addresses.advertised
        for await case .changed in self.network.events() where self.network.address != saved {
            do {
                let address = self.network.address
                try self.saveAddresses(bound: addresses.bound)
                saved = address
            } catch {
                self.logger.warning("cannot save the new address", metadata: ["error": "\(error)"])
            }
        }
    }
}
