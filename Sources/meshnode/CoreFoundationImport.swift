// JWTKit loads CoreFoundation, and the compiler then attributes the members of C structs such as `stat` to that module
// instead of Glibc. This makes them visible in every file of the target.
@_exported public import CoreFoundation
