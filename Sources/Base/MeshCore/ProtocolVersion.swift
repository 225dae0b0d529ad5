/// The version of what nodes of one mesh must have in common: datagrams, streams and the frames in them.
///
/// A release speaks its own protocol, and that of the release before it until the mesh has reached `MeshVersion.current`.
public enum ProtocolVersion {
    /// The first byte of membership traffic. It names the layout, which all protocols from this one on share.
    public static let layout: UInt8 = 6
    /// The protocol of 0.7.0, the only release from which a rolling upgrade works.
    public static let previous: UInt8 = 13
    public static let current: UInt8 = 14

    /// The range that a member advertises.
    public static let spoken: ClosedRange<UInt8> = previous...current
    /// The first bytes of membership traffic that are accepted. 0.7.0 also writes its protocol there.
    public static let layouts: ClosedRange<UInt8> = layout...current
}
