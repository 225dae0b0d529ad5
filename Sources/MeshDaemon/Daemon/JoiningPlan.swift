internal import MeshCore

/// Which mesh a start belongs to. Decided from what is in the data directory and what the operator said, before
/// anything is written or bound.
enum JoiningPlan: Equatable {
    /// No directory, no token, no seed: the first node of a new mesh.
    case create
    /// The directory knows its mesh; seeds, if given, are tried beside the remembered members.
    case resume
    /// A token and at least one seed.
    case join

    /// A node that was given a token or a seed never creates a mesh, whatever the directory holds.
    ///
    /// `wasMember`: it created its mesh, or a seed let it in. A directory that only holds a token is where a first join
    /// was cut short.
    init(
        directoryHasMesh: Bool, wasMember: Bool, tokenGiven: Bool, seedsGiven: Bool, sameMesh: Bool
    ) throws(MeshError) {
        switch (directoryHasMesh, tokenGiven, seedsGiven) {
        case (true, true, _) where !sameMesh:
            throw MeshError(
                .conflict, "the data directory and the token belong to different meshes",
                hint: "use the token of the directory's mesh, or an empty directory with --data")
        case (true, _, _) where wasMember: self = .resume
        case (true, _, true): self = .join
        case (true, _, false):
            throw MeshError(
                .invalidArgument, "the data directory holds a token, but the node never joined its mesh",
                hint: "name a member with --join HOST:PORT")
        case (false, true, true): self = .join
        case (false, true, false):
            throw MeshError(
                .invalidArgument, "a token was given, but no node to join",
                hint: "name one with --join HOST:PORT, or leave the token out to create a mesh")
        case (false, false, true):
            throw MeshError(
                .invalidArgument, "--join was given, but no token",
                hint: "print it on a member with 'meshnode token' and pass it with --token-file or MESHNODE_TOKEN")
        case (false, false, false): self = .create
        }
    }
}
