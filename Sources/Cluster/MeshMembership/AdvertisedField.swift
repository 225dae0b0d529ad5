/// Names of the dynamic fields that every node advertises of itself, each unless it is zero.
public enum AdvertisedField {
    public static let actors = "mesh.actors"
    public static let mailboxDepth = "mesh.mailbox_depth"
    public static let definitions = "mesh.definitions"
    /// 1 while the node is about to leave the mesh and gives away what it has.
    public static let leaving = "mesh.leaving"
    /// 1 while its disk or its memory is nearly full, so that what it leads takes no messages.
    public static let full = "mesh.full"
    /// The short ids of live members to which it has no working stream, separated by commas.
    public static let unreachable = "mesh.unreachable"
    /// Why members cannot dial it at its address: `from IP`, `taken` or `closed`.
    public static let addressFault = "mesh.address_fault"
    /// The seconds by which its clock is ahead of the mesh's time.
    public static let clockError = "mesh.clock_error"
    public static let prefix = "mesh."
}
