#!/bin/sh
# Increments a counter through the gates for an hour. A reply that is not above the one before shows lost writes.
trap exit TERM
REDISCLI_AUTH=$(cat /secrets/app.password)
export REDISCLI_AUTH
set -- east north west
last=0 acknowledged=0 lost=0 attempts=0 told=0
end=$(($(date +%s) + 3600))
while now=$(date +%s) && [ "$now" -lt $end ] && [ $((attempts += 1)) -le 36000 ]; do
    reply=$(timeout 2 redis-cli -h "$1" -p 6400 INCR load 2>&1)
    case $reply in
    '' | *[!0-9]*)
        state="the gate at $1 takes no write"
        set -- "$2" "$3" "$1"
        ;;
    *)
        [ "$reply" -gt "$last" ] || lost=$((lost + last - reply + 1))
        last=$reply acknowledged=$((acknowledged + 1)) state="writing through $1"
        ;;
    esac
    [ "$now" -eq "$told" ] || echo "$acknowledged acknowledged, $lost lost, $state"
    told=$now
    sleep 0.1
done
