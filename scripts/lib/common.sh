# shellcheck shell=bash
# Shared by all scripts: the root of the repository, messages, and a check that no process is left behind.
# Sourced, never run.

# With these, `cd` prints a path, and cargo builds into another directory than the one whose programs run.
unset CDPATH CARGO_BUILD_TARGET

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
cd "$ROOT" || exit 1

# Adds the directory of rustup and cargo to PATH, which only a login shell does by itself.
case ":$PATH:" in
*":${CARGO_HOME:-$HOME/.cargo}/bin:"*) ;;
*) export PATH="${CARGO_HOME:-$HOME/.cargo}/bin:$PATH" ;;
esac
# Holds the tools of cargo that the user has in another version.
OWN_TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/primacy/cargo
export PATH="$OWN_TOOLS/bin:$PATH"

# With this package in each selection, cargo builds no library again with other features.
# shellcheck disable=SC2034
FEATURES=--package=primacy-features

say() {
    printf '== %s\n' "$*" >&2
}

warn() {
    printf '!! %s\n' "$*" >&2
}

die() {
    warn "$*"
    exit 1
}

# help_if_asked ARGUMENTS...
# Prints the comment at the head of the script and exits, before anything is installed or built.
help_if_asked() {
    case ${1:-} in
    -h | --help)
        sed -n '2,/^set /s/^# \{0,1\}//p' "$ROOT/scripts/${0##*/}"
        exit 0
        ;;
    esac
}

# target_directory: prints cargo's build directory.
target_directory() {
    cargo metadata --format-version 1 --no-deps --offline | sed 's/.*"target_directory":"\([^"]*\)".*/\1/'
}

# optimised COMMAND...: runs a command of cargo that builds with the profile `long`.
optimised() {
    RUSTC_WORKSPACE_WRAPPER=$ROOT/scripts/lib/unoptimised-tests "$@"
}

# with_signals COMMAND...
# Runs a command and returns its exit status. Passes signals on to all processes that the command started. If the
# command fails after a signal, the status is 130.
with_signals() {
    local child status=0 signalled=
    set -m # gives the command its own process group, in which it does not ignore interrupts
    "$@" </dev/null &
    child=$!
    set +m
    trap 'signalled=130; kill -INT -- "-$child" 2>/dev/null || true' INT
    trap 'signalled=130; kill -TERM -- "-$child" 2>/dev/null || true' TERM HUP
    while :; do
        status=0
        wait "$child" || status=$?
        # A signal ends `wait` but not the command.
        kill -0 "$child" 2>/dev/null || break
    done
    trap - INT TERM HUP
    [[ $status -eq 0 ]] || return "${signalled:-$status}"
}

# with_nothing_left COMMAND...
# Runs a command as with_signals does. A process that outlives the command is named and ended, and turns a success
# into a failure. The processes are found by a mark in their environment, even if they left the process group or session.
with_nothing_left() {
    local mark="PRIMACY_STARTED_BY=$$.$RANDOM$RANDOM" status=0
    with_signals env "$mark" "$@" || status=$?
    if ! end_marked "$mark" && [[ $status -eq 0 ]]; then
        status=1
    fi
    return "$status"
}

# marked MARK: prints the ids of the processes with that mark.
marked() {
    local file
    for file in /proc/[0-9]*/environ; do
        # Skips processes of other users, which cannot be read, and processes that have ended.
        if grep -qzxF -- "$1" "$file" 2>/dev/null; then
            file=${file#/proc/}
            printf '%s\n' "${file%/environ}"
        fi
    done
}

# end_marked MARK: ends the processes with that mark. True when there were none after two seconds, the time
# that a killed process may take to disappear.
end_marked() {
    local left signal attempt
    for attempt in 1 2 3 4 5 6 7 8 9 10; do
        left=$(marked "$1")
        [[ -n $left ]] || return 0
        [[ $attempt -eq 10 ]] || sleep 0.2
    done
    warn "these processes were left running and are ended now:"
    # shellcheck disable=SC2086 # ids are words
    ps -o pid,ppid,stat,etime,args -p ${left//$'\n'/,} >&2 || true
    for signal in TERM KILL; do
        # shellcheck disable=SC2086
        kill -s "$signal" $left 2>/dev/null || true
        for attempt in 1 2 3 4 5; do
            left=$(marked "$1")
            [[ -n $left ]] || return 1
            sleep 0.2
        done
    done
    return 1
}

# is_at_least VERSION OLDEST
is_at_least() {
    printf '%s\n%s\n' "$2" "$1" | sort --version-sort --check=quiet
}
