# shellcheck shell=bash
# Paths and output functions for ./dev and the scripts in this folder. Source it from the repository root.

# Build output and downloaded tools live outside the clone, so that a second clone reuses them.
CACHE=$(realpath -m "${XDG_CACHE_HOME:-$HOME/.cache}/bosingak")
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$CACHE/target}")
export CARGO_TARGET_DIR
# Tools that scripts/install-tools downloads. Those of the system take precedence.
export PATH=$PATH:$CACHE/tools/bin
# Node.js is downloaded only if the system has none or an old one, so it comes first.
PATH=$CACHE/node/bin:$PATH

# The release from which a rolling upgrade must work.
# shellcheck disable=SC2034  # the scripts that source this file use it
PREVIOUS_RELEASE=0.5.0
# The control planes on which the manifest is checked.
# shellcheck disable=SC2034
KUBERNETES_VERSIONS=(1.33 1.34)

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

# stage NAME COMMAND...: runs the command, then prints its elapsed time and CPU time.
stage() {
    local name=$1 TIMEFORMAT
    shift
    say "$name"
    TIMEFORMAT="    $name: %0R s (CPU: %0U s user, %0S s system)"
    time "$@"
}
