# shellcheck shell=bash
# Installs Redis and Valkey servers from conda-forge with micromamba, besides Debian's redis-server, into a
# cache outside the checkout. Sourced by setup and chaos. crates/testbed finds the newest Valkey there.

# server_home PACKAGE VERSION: prints its directory, such as for server_home valkey-server 9.1.0.
server_home() {
    printf '%s/primacy/%s-%s' "${XDG_CACHE_HOME:-$HOME/.cache}" "$1" "$2"
}

# fetch_server PACKAGE VERSION: installs it unless it is there. True on success.
fetch_server() {
    local home
    home=$(server_home "$1" "$2")
    [[ ! -f $home/complete ]] || return 0
    if ! command -v micromamba >/dev/null; then
        warn "micromamba is missing, so $1 $2 cannot be installed"
        return 1
    fi
    say "installing $1 $2"
    rm -rf "$home"
    micromamba create -y -q -p "$home" -c conda-forge "$1=$2" </dev/null >&2 || return 1
    "$home/bin/$1" --version >&2 || return 1
    touch "$home/complete"
}
