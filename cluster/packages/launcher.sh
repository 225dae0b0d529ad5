#!/bin/sh
# bin/meshnode of the tarball. It checks the system first, because the loader's errors do not say what to install.
# The variables have a prefix, since assigning to one that is exported would change the daemon's environment.
fail() {
    echo "meshnode: $1" >&2
    exit 1
}

_meshnode_system="$(uname -sm)"
case "$_meshnode_system" in
    "Linux @MACHINE@") ;;
    Linux*) fail "this package is for @MACHINE@, not $_meshnode_system; build one on this machine with scripts/package" ;;
    *) fail "the daemon needs Linux, not $_meshnode_system; install it in a Linux container or virtual machine" ;;
esac

_meshnode_libc="$(getconf GNU_LIBC_VERSION 2>/dev/null)" || _meshnode_libc="another C library"
_meshnode_minor="${_meshnode_libc#glibc 2.}"
[ "${_meshnode_minor%%.*}" -ge @GLIBC_MINOR@ ] 2>/dev/null ||
    fail "this needs glibc 2.@GLIBC_MINOR@ or later, not $_meshnode_libc; install Debian 12 or later, or use the container image"

_meshnode_home="$(readlink -f -- "$0")"
_meshnode_home="${_meshnode_home%/bin/*}"
[ -f "$_meshnode_home/required-files" ] ||
    fail "$0 was copied out of its directory; unpack the whole tarball, and link to its bin/meshnode"
while read -r _meshnode_file; do
    [ -f "$_meshnode_home/$_meshnode_file" ] || fail "$_meshnode_home/$_meshnode_file is missing; unpack the tarball again"
done <"$_meshnode_home/required-files"

exec "$_meshnode_home/libexec/meshnode" "$@"
