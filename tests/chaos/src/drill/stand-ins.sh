# shellcheck shell=bash
# Runs before each block of a drill. One user on one machine owns all files, and the drill plays systemd.
set -euo pipefail
exec 2>&1 3<&0 </dev/null

sudo() {
    if [ "$1" = -u ]; then shift 2; fi
    "$@"
}

ssh() {
    shift
    "$@"
}

install() {
    while [[ $1 == -[og] ]]; do shift 2; done
    command install "$@"
}

systemctl() {
    echo "@systemctl $*"
    read -r -u 3
}

trap 'echo "\$ $BASH_COMMAND"' DEBUG
