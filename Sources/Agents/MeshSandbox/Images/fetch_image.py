"""Finds an image's digest with skopeo, or copies the image to `state/layout`. The daemon embeds this file.

It reads an `ImagePull.Request` as JSON, and prints an `ImagePull.Answer`. If it fails, the last line of standard error
has the reason. The credentials stay in memory, and are in no command line and no variable.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any, NoReturn
from urllib.error import HTTPError
from urllib.parse import urlencode

REQUEST = json.load(sys.stdin)
LAYOUT = Path("state/layout")
POLL_SECONDS = 0.05
# A manifest or a configuration has at most this size.
DOCUMENT_BYTES_MAX = 4 << 20
VARIABLES_BYTES_MAX = 64 << 10
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
HEAD_SECONDS = 5
# skopeo accepts the same types, so a registry names the same manifest to both.
MANIFEST_TYPES = (
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
NO_SUCH_IMAGE = "the registry has no such image"
PULL_LIMIT = (
    "the registry's pull limit is used up; wait, give image_auth an account with a higher limit, or use a mirror"
)
ADVICE = {
    "toomanyrequests|[Tt]oo [Mm]any [Rr]equests|rate limit": PULL_LIMIT,
    "(token|password|credentials?) (has |is )?expired": (
        "the login has expired; set the secret of image_auth again, and renew it on a schedule"
    ),
    "loading tar component|is a directory": "the file must be an uncompressed archive from 'docker save'",
    "no such file or directory": "put the archive at that path on every node that may run the agent",
    "connection refused|no such host|i/o timeout": "check the registry's address, and that this node can reach it",
    r"(status:|Code:|status code|from registry) 5\d\d\b": "the registry is out of order; try again later",
    "unauthorized|authentication required|denied|invalid username|403 .?Forbidden": (
        "check the image's name and the tool's image_auth, whose password may have expired"
    ),
    "manifest unknown|name unknown": NO_SUCH_IMAGE,
    "no image found in (manifest list|image index)": "the image lacks this node's architecture",
    "x509": "the node does not trust the registry's certificate, and SSL_CERT_FILE can name its authority",
}


def answer(**fields: object) -> NoReturn:
    print(json.dumps(fields))
    sys.exit(0)


def paths() -> Iterator[str]:
    for parent, directories, files in os.walk("."):
        yield from (os.path.join(parent, name) for name in directories + files)


def exceeded_limit() -> str | None:
    size = 0
    for path in paths():
        with suppress(FileNotFoundError):
            size += os.lstat(path).st_size
    disk = os.statvfs(".")
    # A full disk still lets a node find the digest of an image that it has.
    if disk.f_blocks and disk.f_bavail * disk.f_frsize < REQUEST["reserve"] and size > DOCUMENT_BYTES_MAX:
        return "disk"
    return "files" if size > REQUEST["bytesMax"] else None


def encoded_login() -> str:
    return base64.b64encode(REQUEST["auth"].strip().encode()).decode()


def credentials() -> int:
    """skopeo reads only this file, and so none of the logins of the node's user."""
    logins = {}
    if "auth" in REQUEST:
        logins[REQUEST["registry"]] = {"auth": encoded_login()}
    file = os.memfd_create("credentials")
    os.write(file, json.dumps({"auths": logins}).encode())
    return file


def reason_in(errors: str) -> str:
    """skopeo's last words are a line of a log. The cause is at their end, and a long text gets cut."""
    last = (errors.strip().splitlines() or ["it has failed"])[-1]
    said = last.partition('msg="')[2].removesuffix('"').replace('\\"', '"').replace("\\n", " ") or last
    # skopeo begins like this whatever has failed.
    said = re.sub(r'^Error parsing image name "[^"]*": ', "", said)
    advice = next((text + "; " for pattern, text in ADVICE.items() if re.search(pattern, said)), "")
    return f"{advice}skopeo says: {said if len(said) < 200 else '...' + said[-200:]}"


def skopeo(command: str, *arguments: str) -> bytes:
    login, here = credentials(), os.getcwd()
    # A node's policy for signatures applies if it has one.
    policy = [] if os.path.exists("/etc/containers/policy.json") else ["--insecure-policy"]
    options = [f"--authfile=/proc/self/fd/{login}", "--retry-times=2"]
    if REQUEST["isOnLoopback"]:
        options.append("--src-tls-verify=false" if command == "copy" else "--tls-verify=false")
    # With the last variable, root too keeps skopeo's own cache in the home directory.
    variables = {**os.environ, "HOME": here, "TMPDIR": here, "_CONTAINERS_ROOTLESS_UID": "65534"}
    with tempfile.TemporaryFile(dir=here) as output, open(os.memfd_create("errors"), "w+", errors="replace") as errors:
        words = [REQUEST["skopeo"], *policy, "--tmpdir", here, command, *options, *arguments]
        process = subprocess.Popen(words, env=variables, pass_fds=[login], stdout=output, stderr=errors)
        try:
            while process.returncode is None:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(POLL_SECONDS)
                if limit := exceeded_limit():
                    answer(limit=limit)
        finally:
            process.kill()
            process.wait()
        errors.seek(0)
        if process.returncode:
            sys.exit(reason_in(errors.read()))
        output.seek(0)
        return output.read(DOCUMENT_BYTES_MAX)


def current_digest() -> str:
    return "sha256:" + hashlib.sha256(skopeo("inspect", "--raw", REQUEST["source"])).hexdigest()


def ask(method: str, url: str, authorization: str | None = None) -> Any:
    request = urllib.request.Request(url, headers={"Accept": ", ".join(MANIFEST_TYPES)}, method=method)
    if authorization:
        request.add_unredirected_header("Authorization", authorization)
    proxies = urllib.request.ProxyHandler({} if REQUEST["isOnLoopback"] else None)
    return urllib.request.build_opener(proxies).open(request, timeout=HEAD_SECONDS)


def authorization_for(challenge: str, repository: str) -> str | None:
    """A registry wants either the login itself, or a token from the server that it names."""
    login = "Basic " + encoded_login() if "auth" in REQUEST else None
    if not challenge.lower().startswith("bearer "):
        return login
    fields = dict(re.findall(r'(\w+)="([^"]*)"', challenge))
    if not fields["realm"].startswith(("https://", "http://") if REQUEST["isOnLoopback"] else "https://"):
        return None
    query = urlencode({"service": fields.get("service", ""), "scope": f"repository:{repository}:pull"})
    granted = json.loads(ask("GET", f"{fields['realm']}?{query}", login).read(DOCUMENT_BYTES_MAX))
    return f"Bearer {granted.get('token') or granted['access_token']}"


def announced_digest() -> str | None:
    """Asks with HEAD, which Docker Hub does not count as a pull. skopeo can only ask with GET."""
    host, _, name = REQUEST["source"].removeprefix("docker://").partition("/")
    repository, _, tag = name.partition(":")
    if host == "docker.io":
        host, repository = "registry-1.docker.io", repository if "/" in repository else "library/" + repository
    url = f"{'http' if REQUEST['isOnLoopback'] else 'https'}://{host}/v2/{repository}/manifests/{tag}"
    try:
        try:
            response = ask("HEAD", url)
        except HTTPError as refusal:
            if refusal.code != 401:
                raise
            response = ask("HEAD", url, authorization_for(refusal.headers.get("WWW-Authenticate", ""), repository))
        return str(response.headers["Docker-Content-Digest"])
    except (OSError, HTTPException, ValueError, LookupError, AttributeError):
        # skopeo may know a mirror or a certificate, and otherwise explains the failure.
        return None


def is_announced(digest: str) -> bool:
    """A socket's timeout applies to each address and each read, and not to the resolver, so a thread has the limit."""
    found: list[str | None] = []
    thread = threading.Thread(target=lambda: found.append(announced_digest()), daemon=True)
    thread.start()
    thread.join(HEAD_SECONDS)
    return digest in found


def recheck(cached: str) -> NoReturn:
    """Answers with the cached digest, unless the registry says in time that the tag has moved or is gone."""
    seconds = REQUEST["recheckSeconds"]
    reason = f"the registry has not answered within {seconds} seconds; it may be down, or its pull limit used up"
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(reason))
    signal.alarm(seconds)
    try:
        found = {"digest": cached if is_announced(cached) else current_digest()}
    except SystemExit as failure:
        if not isinstance(failure.code, str) or failure.code.startswith(NO_SUCH_IMAGE):
            raise
        found = {"digest": cached, "trouble": failure.code}
    signal.alarm(0)
    answer(**found)


def document(reference: dict[str, str]) -> Any:
    with open(LAYOUT / "blobs" / reference["digest"].replace(":", "/"), "rb") as file:
        return json.loads(file.read(DOCUMENT_BYTES_MAX))


def variables() -> dict[str, str]:
    """Those of the copied image, which must be for this node's machine."""
    image = document(document(json.loads((LAYOUT / "index.json").read_bytes())["manifests"][0])["config"])
    own = "linux/" + ARCHITECTURES.get(os.uname().machine, os.uname().machine)
    if (found := f"{image.get('os')}/{image.get('architecture')}") != own:
        sys.exit(f"it has the wrong architecture: it is for {found[:40]}, and this node is {own}; build it for that")
    settings = (image.get("config") or {}).get("Env") or []
    if len(json.dumps(settings)) > VARIABLES_BYTES_MAX:
        sys.exit(f"its variables have more than {VARIABLES_BYTES_MAX >> 10} KiB")
    if not all(re.fullmatch("[^=\0]+=[^\0]*", setting) for setting in settings):
        sys.exit("one of its variables is not of the form NAME=VALUE")
    return dict(setting.split("=", 1) for setting in settings)


def copy() -> None:
    os.mkdir(LAYOUT.parent)
    # umoci reads no zstd, and skopeo 1.9 labels an archive's layers as gzip even if it does not compress them.
    form = "--dest-compress-format=gzip", "--dest-compress-level=1"
    skopeo("copy", "--quiet", "--remove-signatures", *form, REQUEST["source"], f"oci:{LAYOUT}:image")
    if "registry" not in REQUEST and (digest := current_digest()) != REQUEST["digest"]:
        sys.exit(f"the file has the image {digest}, and this run needs {REQUEST['digest']}; give all nodes one file")
    owner = os.stat(".")
    for path in paths():
        os.lchown(path, owner.st_uid, owner.st_gid)


if __name__ == "__main__":
    try:
        os.chdir(REQUEST["directory"])
        if "cached" in REQUEST:
            recheck(REQUEST["cached"])
        if "digest" not in REQUEST:
            answer(digest=current_digest())
        copy()
        answer(variables=variables())
    except OSError as error:
        sys.exit(str(error))
    except (ValueError, LookupError, TypeError, AttributeError):
        sys.exit("its configuration cannot be read")
