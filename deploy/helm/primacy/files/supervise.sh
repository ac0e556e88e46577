#!/bin/sh
# Runs a server, and starts it again when it ends. If its container ended with it, the pod would not be ready, and its
# gate would leave the Service. The node shows the file `error`, which has the last lines of a start that has failed.
set -u
dir=${SERVER_STATE_DIR:-/run/server}
: >"$dir/pid"
: >"$dir/stops"

# A server ignores the signal while it writes its first append-only file.
stop() {
    echo yes >"$dir/stops"
    while read -r pid <"$dir/pid" && kill "$pid" 2>/dev/null; do sleep 0.2; done
    exit
}

# Prints the log of the server.
follow() {
    first='' second='' third='' fourth='' has_started=''
    while IFS= read -r line; do
        printf '%s\n' "$line"
        [ -z "$line" ] || first=$second second=$third third=$fourth fourth=$line
        case $line in *'Ready to accept connections'*) has_started=yes && : >"$dir/error" ;; esac
    done
    : >"$dir/pid"
    [ -n "$has_started" ] || printf '%s\n' "$first" "$second" "$third" "${fourth:-it has ended without a word}" >"$dir/error"
}

trap stop TERM
while [ ! -s "$dir/unprepared" ]; do
    # shellcheck disable=SC2016 # the inner shell expands them
    sh -c 'echo $$ >"$0/pid" && [ ! -s "$0/stops" ] && exec "$@"' "$dir" "$@" 2>&1 | follow &
    wait
    sleep 1 &
    wait
done

# The server would ignore its snapshot.
{ cat "$dir/unprepared" && echo "remove the cause, and delete the pod"; } >"$dir/error"
cat "$dir/error"
while :; do
    sleep 3600 &
    wait
done
