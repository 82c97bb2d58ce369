# shellcheck shell=bash
# Paths and functions for ./dev and the scripts in this folder. Source it from the repository root.

# Build output and downloaded tools live outside the clone, so that a second clone reuses them.
CACHE=$(realpath -m "${XDG_CACHE_HOME:-$HOME/.cache}/bosingak")
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$CACHE/target}")
export CARGO_TARGET_DIR
# Tools that scripts/install-tools downloads. Those of the system take precedence.
export PATH=$PATH:$CACHE/tools/bin
# Node.js and Go are downloaded only if the system has none or an old one, so they come first.
PATH=$CACHE/node/bin:$CACHE/go/bin:$PATH

# The release from which a rolling upgrade must work.
# shellcheck disable=SC2034  # the scripts that source this file use it
PREVIOUS_RELEASE=0.7.0
# The control planes on which the manifest is checked.
# shellcheck disable=SC2034
KUBERNETES_VERSIONS=(1.33 1.34)
# Runs an arm64 program with the cross compiler's libraries. This processor has no instruction beyond ARMv8.0.
# shellcheck disable=SC2034
ARM64_EMULATOR=(qemu-aarch64 -cpu cortex-a72 -L /usr/aarch64-linux-gnu)

say() { printf '\033[1m==>\033[0m %s\n' "$*" >&2; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }

# Prints the text for --version, such as "0.4.0 (c1089123ab)". Outside a clone, that is only the version.
build_version() {
    local version commit=''
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    [ ! -e .git ] || commit=$(git describe --always --dirty --abbrev=10 --exclude='*' 2>/dev/null) || true
    echo "$version${commit:+ ($commit)}"
}

build_id() { LC_ALL=C readelf --notes "$1" | sed -n 's/^ *Build ID: //p'; }

locked_version() { grep -A1 -Fx "name = \"$1\"" Cargo.lock | sed -n 's/^version = "\(.*\)"/\1/p'; }

# claim_target_dir PROFILE: cargo identifies a workspace crate by its relative path and compares file times, so it would
# take the output of another clone for ours.
claim_target_dir() {
    local owner=$CARGO_TARGET_DIR/clone.$1
    if [ -f "$owner" ]; then
        # Another ./dev of this clone may be reading the file, so it is not written again.
        [ "$(<"$owner")" != "$(pwd -P)" ] || return 0
        cargo clean --quiet --workspace --profile "$1"
    fi
    mkdir -p "$CARGO_TARGET_DIR"
    pwd -P >"$owner"
}

# Cargo does not track these variables, so plain cargo can share the build without them.
shorten_dev_build() {
    export RUSTC_WRAPPER=${RUSTC_WRAPPER-$PWD/scripts/rustc-wrapper}
    # jemalloc is the only dependency with a makefile. It gets a lower optimization level and no debug information.
    export EXTRA_CFLAGS=${EXTRA_CFLAGS--O1 -g0}
    # Rust links only jemalloc's position-independent objects. This leaves out the others, and the dependency files.
    export MAKEFLAGS="${MAKEFLAGS:-} C_OBJS= CC_MM="
}

# stage NAME COMMAND...: runs the command, then prints its elapsed time and CPU time.
stage() {
    local name=$1 TIMEFORMAT
    shift
    say "$name"
    TIMEFORMAT="    $name: %0R s (CPU: %0U s user, %0S s system)"
    time "$@"
}
