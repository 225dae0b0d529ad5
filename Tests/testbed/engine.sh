# A Docker engine and a base image that need no registry. Sourced by the scripts beside it, which set `root`, define
# `skip REASON`, call `prepare_engine`, and call `stop_engine` when they exit.
# Only a missing tool or right is a reason to skip. A step that has both and fails is a failure.
source "$root/scripts/common.sh"
export MESHNODE_RUN_IMAGE="meshnode-ci-base:bookworm"
folder="$(mktemp -d /tmp/meshnode-ci.XXXXXX)"
engine=""

bounded() { timeout --kill-after=10 "$@"; }

fail() {
    echo "$0: $1" >&2
    exit 1
}

can_build() { # DOCKER; false without BuildKit
    printf 'FROM scratch\nLABEL meshnode=ci\n' |
        DOCKER_BUILDKIT=1 bounded 60 "$1" build --quiet - >/dev/null 2>"$folder/build.err"
}

choose_client() {
    local each
    for each in "$(command -v docker || true)" /usr/bin/docker; do
        [[ -x "$each" ]] && can_build "$each" && export DOCKER="$each" && return
    done
    ! grep -q 'buildx component is missing' "$folder/build.err" || skip "docker has no buildx here"
    fail "docker cannot build an image: $(cat "$folder/build.err")"
}

start_engine() {
    ((EUID == 0)) || skip "no Docker engine answers, and only root could start one"
    command -v dockerd >/dev/null || skip "there is no dockerd here (scripts/setup --testbed installs it)"
    unshare --net --mount true || skip "this machine gives no right to make namespaces"
    export DOCKER_HOST="unix://$folder/docker.sock"
    local driver
    # vfs works on every file system; overlay2 spares its copies.
    for driver in overlay2 vfs; do
        # In namespaces of its own: its bridges, firewall rules and mounts end with it. Its containers stay under
        # the caller's cgroup, where each gets as much CPU time as another process.
        unshare --net --mount sh -c 'ip link set lo up && exec "$@"' dockerd \
            dockerd --data-root "$folder/data" --exec-root "$folder/exec" --pidfile "$folder/pid" --host "$DOCKER_HOST" \
            --cgroup-parent . --storage-driver "$driver" >"$folder/engine.log" 2>&1 &
        engine=$!
        for _ in {1..600}; do
            bounded 10 docker info >/dev/null 2>&1 && echo "ci: started an engine of its own ($driver)" && return
            kill -0 "$engine" 2>/dev/null || break
            sleep 0.2
        done
        kill "$engine" 2>/dev/null || true
        wait "$engine" 2>/dev/null || true
        engine=""
    done
    tail -n 5 "$folder/engine.log" >&2
    fail "dockerd does not start; the end of its log is above"
}

stop_engine() {
    if [[ -n "$engine" ]]; then
        kill "$engine" 2>/dev/null || true
        # It ends its containers' shims; one that hangs is not waited for.
        for _ in {1..300}; do kill -0 "$engine" 2>/dev/null || break; sleep 0.2; done
        kill -9 "$engine" 2>/dev/null || true
    fi
    rm -rf "$folder" 2>/dev/null || echo "ci: something of $folder is left" >&2
}

# Debian with the Dockerfile's packages, and with wheels of what the SDK needs, since the engine may have no network.
# Fetched once per machine and list of packages.
base_image() {
    local packages wheels cached rootfs="$folder/rootfs"
    packages="$(sed -n 's/^ARG [A-Z]*_PACKAGES="\(.*\)"/\1/p' "$root/cluster/Dockerfile" | xargs | tr ' ' ',')"
    packages+=,netavark # provides a virtual package that skopeo needs, which debootstrap cannot resolve
    mapfile -t wheels < <(python3 -c 'import sys, tomllib
sdk = tomllib.load(sys.stdin.buffer)
print(*sdk["build-system"]["requires"], *sdk["project"]["dependencies"], sep="\n")' <"$root/cluster/sdk/python/pyproject.toml")
    mapfile -t -O "${#wheels[@]}" wheels < <(sed -n 's/^ARG \(ANYDOC\|UV\)=//p' "$root/cluster/Dockerfile")
    cached="$MESHNODE_CACHE/testbed-base-$(cksum <<<"$packages ${wheels[*]}" | cut -d ' ' -f 1).tar"
    if [[ ! -s "$cached" ]]; then
        command -v debootstrap >/dev/null || skip "there is no debootstrap here to make an image with"
        echo "ci: making a Debian image with debootstrap"
        {
            bounded 1800 debootstrap --variant=minbase --include="$packages" bookworm "$rootfs" &&
                /usr/bin/python3 -m venv "$folder/pip" &&
                bounded 600 "$folder/pip/bin/pip" download --only-binary :all: --dest "$rootfs/opt/wheels" "${wheels[@]}"
        } >"$folder/base.log" 2>&1 || {
            tail -n 5 "$folder/base.log" >&2
            fail "no base image could be made; the lines above say why"
        }
        printf '[global]\nno-index = true\nfind-links = /opt/wheels\n' >"$rootfs/etc/pip.conf"
        mkdir -p "$MESHNODE_CACHE"
        tar --create --directory "$rootfs" --exclude=./var/cache/apt --exclude=./var/lib/apt/lists \
            --exclude=./usr/share/doc --exclude=./usr/share/locale . --file "$cached.$$"
        mv "$cached.$$" "$cached"
    fi
    bounded 600 "$DOCKER" import "$cached" "$MESHNODE_RUN_IMAGE" >/dev/null
}

# Stands in for the official image of Node, with the Node of scripts/setup.
node_image() {
    [[ -x "$MESHNODE_TYPESCRIPT/bin/node" ]] || { echo "ci: the image gets no Node; run scripts/setup --typescript"; return; }
    export MESHNODE_NODE_IMAGE="meshnode-ci-node:latest"
    # Conda's Node looks for OpenSSL's settings where it was installed.
    printf '#!/bin/sh\nOPENSSL_CONF=/dev/null exec "$0.conda" "$@"\n' | install -m 755 /dev/stdin "$folder/wrapper"
    tar --create --transform 's,^bin/node$,&.conda,;s,^wrapper$,bin/node,;s,^,usr/local/,S' --exclude='*.a' \
        --exclude=lib/node_modules/typescript --directory "$MESHNODE_TYPESCRIPT" bin/node bin/npm lib \
        --directory "$folder" wrapper |
        bounded 600 "$DOCKER" import - "$MESHNODE_NODE_IMAGE" >/dev/null
}

prepare_engine() {
    grep -qs '^VERSION_CODENAME=bookworm' /etc/os-release || skip "its image is Debian 12, and this machine is not"
    command -v docker >/dev/null || skip "there is no docker here (scripts/setup --testbed installs it)"
    bounded 20 docker info >/dev/null 2>&1 || start_engine
    choose_client
    base_image
}
