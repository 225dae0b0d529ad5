# Shared by the scripts beside it; sourced from the repository's root.

# Nothing here reads an index for editors or debug information, and both take long to write.
build_flags=(--explicit-target-dependency-import-check error --disable-index-store -debug-info-format none)

# SwiftPM writes the flags of package traits in hash order; unless that order is fixed, half of all builds compile
# Hummingbird, and everything that imports it, again.
# The scripts assume the flags and the directories of the native build system, which is not the default in Swift 6.4.
swift_build() { SWIFT_DETERMINISTIC_HASHING=1 swift build --build-system native "$@"; }

# swift-nio-ssl brings BoringSSL, whose files spend half of their time in these headers. Prints the path of
# their precompiled form, which is good only for one compiler and one version of the system's headers.
precompiled_headers() { # [OPTIMIZATION]
    local clang text place flags=(-x c++-header -std=c++17 -fblocks -fPIC "${1:--O0}")
    clang="$(dirname "$(realpath "$(command -v swiftc)")")/clang"
    [[ -z "${CC:-}" && -x "$clang" ]] || return 1
    text="$(printf '#include <%s>\n' algorithm array atomic iterator memory optional string_view type_traits utility)"
    place="$("$clang" "${flags[@]}" -M - <<<"$text" | grep -o '/[^ ]*' | xargs stat -Lc '%n %s %Y' "$clang" | cksum)"
    place="$MESHNODE_CACHE/headers-${place%% *}${1:-}.h"
    if [[ ! -f "$place.pch" ]]; then
        mkdir -p "$MESHNODE_CACHE" && echo "$text" >"$place" &&
            "$clang" "${flags[@]}" -fpch-instantiate-templates "$place" -o "$place.pch" || return 1
    fi
    echo "$place.pch"
}

# Prints the path of a copy of scripts/lib/ci-frontend. The driver looks for Swift's libraries relative to that path.
ci_frontend() {
    local place="$PWD/.build/ci-toolchain"
    install --compare -D scripts/lib/ci-frontend "$place/bin/swift-frontend" &&
        ln -sfn "$(dirname "$(realpath "$(command -v swiftc)")")/../lib" "$place/lib" &&
        echo "$place/bin/swift-frontend"
}

# Tests and the demo use debug, which compiles several times faster. Benchmarks and scripts/stress use release.
build_debug() {
    local headers flags=("${build_flags[@]}")
    if headers="$(precompiled_headers)"; then flags+=(-Xcxx -include-pch -Xcxx "$headers"); fi
    swift_build --configuration debug "${flags[@]}" "$@"
}

# The build in .build/debug, which the demo and the whole test share. It compiles each module as a whole. That is the
# fastest way from a clean clone, but a change to one file compiles its whole module again. A module that any clone on
# this machine has compiled from the same inputs comes from a cache, unless MESHNODE_MODULE_CACHE is empty.
build() {
    local flag swift_flags flags=()
    swift_flags=(-whole-module-optimization -disable-batch-mode -no-emit-module-separately-wmo -num-threads "$(nproc)")
    swift_flags+=(-Xfrontend -sil-verify-none -Xfrontend -disable-llvm-verify) # the compiler's checks of itself
    swift_flags+=(-driver-use-frontend-path "$(ci_frontend)" -use-ld=lld)
    for flag in "${swift_flags[@]}"; do flags+=(-Xswiftc "$flag"); done
    MESHNODE_MODULE_CACHE="${MESHNODE_MODULE_CACHE-$MESHNODE_CACHE/modules}" build_debug "${flags[@]}" "$@"
}

# Sets commit_flags, with which the linker records the commit for `meshnode version --verbose`. They change only the link.
read_commit_flags() {
    local commit
    commit_flags=()
    [[ -e .git ]] && commit="$(git describe --always --dirty --abbrev=40 --exclude '*' 2>/dev/null)" || return 0
    commit_flags=(-Xlinker "--package-metadata={\"commit\":\"$commit\"}")
}

# Builds .build/debug/meshnode. With Swift's runtime linked in, the program starts sooner.
build_daemon() {
    local commit_flags
    read_commit_flags
    MESHNODE_STATIC=1 build --product meshnode "${commit_flags[@]}"
}

# Compiles only the files that a change affects. It needs a directory of its own, because other flags would make both
# builds start over. Each batch of a module's files reads all the others again, so there is one batch for each core.
build_incrementally() { build_debug -Xswiftc -driver-batch-size-limit -Xswiftc 500 "$@"; }

# Built alone, the daemon has the Swift runtime linked in, as in the packages.
build_release() {
    local headers commit_flags is_static=0 flags=("${build_flags[@]}")
    if [[ "$*" == "--product meshnode" ]]; then
        is_static=1
        read_commit_flags
        flags+=("${commit_flags[@]}")
    fi
    # Headers that were compiled without a sanitizer cannot be used with one.
    if [[ "$*" != *--sanitize* ]] && headers="$(precompiled_headers -O2)"; then flags+=(-Xcxx -include-pch -Xcxx "$headers"); fi
    SWIFT_DRIVER_SWIFT_FRONTEND_EXEC="$(ci_frontend)" MESHNODE_STATIC=$is_static \
        swift_build --configuration release "${flags[@]}" "$@"
}

# Outside .build, so that a clean build does not need the network for it again.
export MESHNODE_CACHE="${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/meshnode"
command -v promtool >/dev/null || export MESHNODE_TEST_PROMTOOL="$MESHNODE_CACHE/promtool"
export MESHNODE_TEST_PYTHON="${MESHNODE_TEST_PYTHON:-$MESHNODE_CACHE/venv/bin/python3}"
export MESHNODE_BIOME="$MESHNODE_CACHE/biome/bin/biome"
export MESHNODE_PYRIGHT="$MESHNODE_CACHE/pyright" # bin/pyright, and the bin/node that it needs
export MESHNODE_TYPESCRIPT="$MESHNODE_CACHE/typescript" # bin/node, bin/npm and TypeScript's compiler
export MESHNODE_TEST_GITEA="${MESHNODE_TEST_GITEA:-$MESHNODE_CACHE/gitea/bin/gitea}"
export MESHNODE_TEST_LLAMA="$MESHNODE_CACHE/llama" # llama.cpp, and Mesa's software Vulkan device
export MESHNODE_OLDER_CLIENTS="$MESHNODE_CACHE/older-clients/bin/python3"

tsc() { "$MESHNODE_TYPESCRIPT/bin/node" "$MESHNODE_TYPESCRIPT/lib/node_modules/typescript/bin/tsc" "$@"; }
biome_format() { "$MESHNODE_BIOME" format --config-path .biome.jsonc "$@" cluster scripts Tests; }

# The oldest and the newest Python that the SDK supports. Each has an environment $MESHNODE_CACHE/sdk-VERSION.
sdk_pythons=(3.10 3.15)

# Tests that only compute, some of them for many seconds.
computations='^Mesh(Core|Membership|Capabilities|Raft|Mailboxes|Placement|Simulation)Tests\.'
# These simulate hundreds of runs, and one run of a cluster takes 10 s in debug. `scripts/stress unit` runs them.
too_slow='MutationTests|ClusterSimulationTests|HungDiskTests'

# How many tests run at once. Without it all begin together, and those with deadlines starve on two cores.
export SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH=4

# Sets cpu_seconds to the CPU time of this shell's children that have ended.
read_cpu_seconds() {
    local status
    read -r status <"/proc/$BASHPID/stat"
    read -ra status <<<"${status##*) }"
    cpu_seconds=$(((status[13] + status[14]) / 100))
}

time_row() { printf '%-32s %5d s %5d s of CPU time\n' "$@"; }

# step NAME COMMAND...: runs one step of a check, and exits if it fails. `set -e` has no effect in a function that `if`
# calls, so the commands of a step are joined by `&&`.
step_times=()
step() {
    local step_name="$1" step_began=$SECONDS step_status=0 cpu_seconds
    read_cpu_seconds
    local cpu_before=$cpu_seconds
    shift
    echo "== $step_name"
    "$@" || step_status=$?
    read_cpu_seconds
    step_times+=("$(time_row "$step_name" $((SECONDS - step_began)) $((cpu_seconds - cpu_before)))")
    ((step_status != 0)) || return 0
    echo "$0: failed: $step_name (after $((SECONDS - step_began)) s)" >&2
    exit 1
}

report_times() {
    read_cpu_seconds
    printf '%s\n' "" "${step_times[@]}" "$(time_row all $SECONDS "$cpu_seconds")"
}

report_steps() {
    report_times
    echo "$0: every step passed"
}

# Without this cache, Node spends two thirds of each start on stripping the types from the SDK.
with_node_cache() { NODE_COMPILE_CACHE="$PWD/.build/node-cache" "$@"; }

# Runs files of Tests/processes with the program in MESHNODE. Three run at a time, since most of what they do is wait.
process_tests() { # PYTEST_ARGUMENT...
    # Hundreds of workers import these. With PYTHONDONTWRITEBYTECODE each of them would compile them again.
    "$MESHNODE_TEST_PYTHON" -m compileall -q cluster/sdk/python/meshnode scripts/lib Tests/processes
    with_node_cache "$MESHNODE_TEST_PYTHON" -m pytest --numprocesses 3 "$@"
}
