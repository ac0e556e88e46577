#!/bin/bash
# Stands in for systemctl and journalctl on a host of boot.sh. It restarts a unit only after `start --no-block`.
unit=${*: -1}
unit=${unit%.service}
log=/var/lib/$unit.log
[ "${0##*/}" = systemctl ] || { [ "$1" = --sync ] || cat "$log"; exit; }
[[ $unit != *.path ]] || exit 0

runs() {
    [ -s "/run/$unit.pid" ] && kill -0 "$(cat "/run/$unit.pid")" 2>/dev/null
}

start() {
    runs && return
    local ready='Ready to accept' command=(redis-server "/etc/redis/${unit%-server}.conf")
    [ "$unit" != primacy ] || { ready='node started' command=(primacy serve -c /etc/primacy/node.toml); }
    mkdir -p "/var/lib/$unit"
    : >"$log"
    env -C "/var/lib/$unit" "${command[@]}" </dev/null >>"$log" 2>&1 &
    echo $! >"/run/$unit.pid"
    until grep -q "$ready" "$log"; do
        runs || return 1
        sleep 0.1
    done
}

keep_starting() {
    while [ -e "/run/$unit.wanted" ]; do
        start
        sleep 1
    done
}

stop() {
    rm -f "/run/$unit.wanted"
    runs || return 0
    sed -n 's/^ExecStop=[-+]*//p' "/etc/systemd/system/$unit.service.d/primacy.conf" 2>/dev/null | sh
    kill "$(cat "/run/$unit.pid")"
    while runs; do sleep 0.1; done
}

if [ "$1 $2" = "start --no-block" ]; then
    touch "/run/$unit.wanted"
    keep_starting </dev/null >/dev/null 2>&1 &
    exit
fi
case $1 in
    start | enable) start ;;
    stop) stop ;;
    restart) stop && start ;;
    is-active) runs ;;
esac
