"""Leads a sandbox's connections to the daemon's proxy, and makes its programs trust that."""

from __future__ import annotations

import binascii
import ctypes
import fcntl
import os
import socket
import struct
import sys

from sandbox_job import JOB, READ_BYTES, Refusal

# A `SandboxProxy.Plan`, or None for a sandbox without network.
PLAN = JOB.get("network")

# From Linux's headers.
CLONE_NEWNET = 0x40000000
CLONE_NEWUSER = 0x10000000
NS_GET_USERNS = 0xB701
IP_FREEBIND = 15
SIOCSIFADDR = 0x8916
RTM_NEWROUTE = 24
NLM_F_REQUEST_ACK_CREATE = 0x405
RT_TABLE_LOCAL = 255
RTPROT_BOOT = 3
RT_SCOPE_HOST = 254
RTN_LOCAL = 2
RTA_OIF = 4
LOOPBACK_INDEX = 1

NAME_SERVER = "127.0.0.53"
# The proxy takes these ports on every address, so that it can explain a refusal.
WEB_PORTS = (80, 443)
CERTIFICATE = "/etc/sandbox/ca.pem"
JAVA_STORE = "/etc/sandbox/ca.jks"
TRUST_VARIABLES = """SSL_CERT_FILE CURL_CA_BUNDLE REQUESTS_CA_BUNDLE PIP_CERT GIT_SSL_CAINFO NODE_EXTRA_CA_CERTS
    CARGO_HTTP_CAINFO"""
# These requests would be refused with every install.
QUIET_VARIABLES = {
    "NPM_CONFIG_AUDIT": "false",
    "NPM_CONFIG_UPDATE_NOTIFIER": "false",
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
}


def java_store(certificate: bytes) -> bytes:
    """A key store in the format JKS, with one trusted certificate and Java's usual password."""
    import hashlib  # Loading it would delay every sandbox.

    header = struct.pack(">III", 0xFEEDFEED, 2, 1)
    entry = struct.pack(">IH7sQH5sI", 2, 7, b"sandbox", 0, 5, b"X.509", len(certificate)) + certificate
    salt = "changeit".encode("utf-16-be") + b"Mighty Aphrodite"
    return header + entry + hashlib.sha1(salt + header + entry, usedforsecurity=False).digest()


def network_files(hosts: str) -> dict[str, bytes]:
    """They replace the node's files. `hosts` is /etc/hosts without a network."""
    if not PLAN:
        return {}
    encoded = PLAN["certificate"]
    lines = "".join(encoded[start : start + 64] + "\n" for start in range(0, len(encoded), 64))
    pem = f"-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n".encode()
    store = java_store(binascii.a2b_base64(encoded))
    hosts += "".join(f"{address} {name}\n" for name, address in PLAN["hosts"].items() if name != "localhost")
    return {
        "/etc/hosts": hosts.encode(),
        "/etc/nsswitch.conf": b"hosts: files dns\n",
        "/etc/resolv.conf": f"nameserver {NAME_SERVER}\n".encode(),
        CERTIFICATE: pem,
        JAVA_STORE: store,
        # For programs that are started without the variables.
        "/etc/ssl/certs/ca-certificates.crt": pem,
        "/etc/ssl/certs/java/cacerts": store,
    }


def with_trust(variables: dict[str, str]) -> dict[str, str]:
    if not PLAN:
        return variables
    java = f"-Djavax.net.ssl.trustStore={JAVA_STORE} {variables['JAVA_TOOL_OPTIONS']}"
    trust = dict.fromkeys(TRUST_VARIABLES.split(), CERTIFICATE)
    return {**trust, **QUIET_VARIABLES, **variables, "JAVA_TOOL_OPTIONS": java}


def enter_network(process: int) -> None:
    """The user namespace that owns the network gives the right to bind low ports and to add routes."""
    network = os.open(f"/proc/{process}/ns/net", os.O_RDONLY)
    library = ctypes.CDLL(None, use_errno=True)
    for namespace, kind in (fcntl.ioctl(network, NS_GET_USERNS), CLONE_NEWUSER), (network, CLONE_NEWNET):
        if library.setns(namespace, kind):
            raise OSError("setns: " + os.strerror(ctypes.get_errno()))


def make_addresses_local(family: int) -> None:
    """Does `ip route add local default dev lo`, so that a connection to any address stays in the namespace."""
    route = struct.pack("8BI", family, 0, 0, 0, RT_TABLE_LOCAL, RTPROT_BOOT, RT_SCOPE_HOST, RTN_LOCAL, 0)
    route += struct.pack("HHI", 8, RTA_OIF, LOOPBACK_INDEX)
    header = struct.Struct("IHHII")
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.send(header.pack(header.size + len(route), RTM_NEWROUTE, NLM_F_REQUEST_ACK_CREATE, 0, 0) + route)
        (error,) = struct.unpack_from("i", kernel.recv(READ_BYTES), header.size)
    if error:
        raise OSError("adding a route: " + os.strerror(-error))


def bound(address: str, port: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    made.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
    made.bind((address, port))
    if kind == socket.SOCK_STREAM:
        made.listen()
    return made


def send_sockets(process: int) -> None:
    daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    daemon.connect("\0" + PLAN["inbox"])
    enter_network(process)
    sockets = [bound(NAME_SERVER, 53, socket.SOCK_DGRAM), *(bound("", port) for port in WEB_PORTS)]
    sockets += [bound(**each) for each in PLAN["listeners"] if each["port"] not in WEB_PORTS or ":" in each["address"]]
    # With 127.0.0.1 alone, the C library finds no IPv4 address for a program that asks with AI_ADDRCONFIG.
    alias = struct.pack("16sH2x4s16x", b"lo:1", socket.AF_INET, socket.inet_aton(NAME_SERVER))
    fcntl.ioctl(sockets[0], SIOCSIFADDR, alias)
    for family in {each.family for each in sockets}:
        make_addresses_local(family)
    socket.send_fds(daemon, [PLAN["token"].encode()], [each.fileno() for each in sockets])


def open_network(process: int) -> None:
    """Gives the daemon sockets in a process's network. A child does it, since nobody can leave a user namespace."""
    if not PLAN:
        return
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            send_sockets(process)
            os._exit(0)
        finally:
            os.write(writing, str(sys.exc_info()[1]).encode())
            os._exit(1)
    os.close(writing)
    with open(reading) as reason:
        if os.waitpid(child, 0)[1]:
            raise Refusal("its network cannot be set up: " + reason.read())
