#!/bin/sh
# Installs the files of this directory, prepares the Redis or Valkey servers of this host, and starts the node.
# Run it as root, after the package of Primacy is installed. It can be run again.
set -eu
cd "$(dirname "$0")"
PATH=$PATH:/usr/sbin:/sbin

fail() {
    echo "error: $*" >&2
    exit 1
}

[ "$(id -u)" -eq 0 ] || fail "run this as root"
command -v primacy >/dev/null || fail "install the package of Primacy first"
id primacy >/dev/null 2>&1 || fail "there is no user primacy; install the package of Primacy first"
primacy check -c node.toml -f groups.toml >/dev/null

# value KEY FILE: the first value of that key.
value() {
    sed -n "s/^$1[ =][ =]*\([^ #]*\).*/\1/p" "$2" | tr -d '\r' | head -n 1
}
# is_here KEY: whether a value of that key in node.toml names an address of this host.
is_here() {
    sed -n "s/^$1 *= \"\[*\([^]]*\)\]*:[0-9]*\".*/\1/p" node.toml | xargs -n 1 getent ahosts | cut -d' ' -f1 |
        grep -qxF "$(hostname -I 2>/dev/null | xargs -n 1)"
}
# start UNIT: enables and starts it, or fails with the end of its log. The last error of a node has its remedy.
start() {
    since=$(date +%s)
    systemctl enable --quiet --now "$1" && return
    journalctl --sync || true
    log=$(journalctl --quiet --no-pager --output cat --since "@$since" --unit "$1" || true)
    cause=$(printf '%s\n' "$log" | awk '/^error: / { text = $0 } /^ / && text { text = text "\n" $0 } END { print text }')
    printf '%s\n' "${cause:-$log}" | tail -n 20 >&2
    fail "$1 does not start; when that is mended, run this script again. Its log: journalctl -u $1"
}
start_node() {
    start primacy
    echo "The node runs. When all hosts are set up: primacy status --as-node /etc/primacy/node.toml"
}

installed=/etc/primacy/node.toml
# The id of the node that `primacy site` replaces on this very host, which may have a new address.
former=
if [ -e $installed ] && cmp -s redis.password /etc/primacy/redis.password &&
    { [ "$(value advertise $installed)" = "$(value advertise node.toml)" ] ||
        { [ "$(value site $installed)" = "$(value site node.toml)" ] && is_here advertise; }; } &&
    [ "$(value id $installed)" -lt "$(value id node.toml)" ]; then
    former=$(value id $installed)
else
    for file in node.toml groups.toml redis.password; do
        [ ! -e "/etc/primacy/$file" ] || cmp -s "$file" "/etc/primacy/$file" ||
            fail "/etc/primacy/$file exists and differs; this host is set up already, or for another site"
    done
fi

# Behind a translation of addresses, no site has an address of this host.
is_here advertise || ! is_here address || fail "this directory is for another site; copy the one for this host"

# find_server: chooses Redis or Valkey, and refuses a server that may be in use.
find_server() {
    for name in redis valkey; do
        [ ! -f "/etc/$name/$name.conf" ] || server=$name
    done
    [ -n "$server" ] || fail "there is no /etc/redis/redis.conf and no /etc/valkey/valkey.conf; install Redis or Valkey first"
    unit=$server-server
    systemctl cat "$unit.service" >/dev/null 2>&1 || unit=$server
    conf=/etc/$server/$server.conf
    included=/etc/$server/primacy.conf

    [ -e /etc/primacy/node.toml ] || [ ! -e "$included" ] || cmp -s primacy.conf "$included" ||
        fail "$included is for another site or cluster; delete it, and the lines that setup has added at the end of $conf"
    # The restart below fences the server and changes its password.
    if ! grep -qxF "include $included" "$conf" && systemctl is-active --quiet "$unit"; then
        keyspace=$("$server-cli" info keyspace 2>&1 | tr -d '\r\n')
        [ "$keyspace" = "# Keyspace" ] ||
            fail "$unit has data or a password, so it may be in use; take it over as /usr/share/doc/primacy/deploy/manual/adopt.md says"
    fi
}
server='' unit='' included='' is_arbiter=$(value arbiter node.toml)
[ "$is_arbiter" = true ] || find_server

# rename_member UNIT FILE INSTALLED: stops a server that was another member until now, and gives it its new lines.
rename_member() {
    [ -e "$2" ] && [ -e "$3" ] && [ "$(value masteruser "$2")" != "$(value masteruser "$3")" ] || return 0
    systemctl stop "$1"
    install -m 640 -g "$server" "$2" "$3"
}
if [ -n "$former" ]; then
    rename_member "$unit" primacy.conf "$included"
    for file in servers/*.conf; do
        name=$server-$(basename "$file" .conf)
        rename_member "$name" "$file" "/etc/$server/$name.conf"
    done
    systemctl stop primacy
    kept=$(mktemp -d "/var/lib/primacy-n$former.XXXXXX")
    cp -a /etc/primacy "$kept/etc"
    # The directory itself may be a mount point.
    [ ! -d /var/lib/primacy ] || find /var/lib/primacy/ -mindepth 1 -maxdepth 1 -exec mv -t "$kept" {} +
    [ ! -d certs ] || install -m 640 -g primacy certs/* /etc/primacy/certs/
    echo "Node $former is stopped, and its files are in $kept."
fi

install -d /etc/primacy
install -m 644 groups.toml node.toml /etc/primacy/
for file in *.password *.password.old backup.key s3.toml s3.crt; do
    # A secret that was changed on this host stays.
    [ ! -e "$file" ] || [ -e "/etc/primacy/${file%.old}" ] || echo "$file"
done | sort | xargs -r install -m 640 -g primacy -t /etc/primacy
if [ -d certs ] && [ ! -d /etc/primacy/certs ]; then
    install -d /etc/primacy/certs
    install -m 640 -g primacy certs/* /etc/primacy/certs/
fi
if [ "$is_arbiter" = true ]; then
    start_node
    exit
fi
# The service may write only where its unit says.
store=$(sed -n 's|^url *= "\(/[^"]*\)".*|\1|p' node.toml | head -n 1)
if [ -n "$store" ] && [ "$(value read_only node.toml)" != true ]; then
    install -d /etc/systemd/system/primacy.service.d
    printf '[Unit]\nAfter=remote-fs.target\n\n[Service]\nReadWritePaths="-%s"\n' "$store" \
        >/etc/systemd/system/primacy.service.d/backup.conf
    runuser -u primacy -- test -w "$store" ||
        echo "warning: the user primacy cannot write the backup into $store; mount it, and restart the node" >&2
fi
# In the server's group the node can read its configuration, and tell how it would restart.
usermod -aG "$server" primacy
# A certificate that was renewed on this host stays, unless the host has a new node, and so perhaps a new address.
if [ -d server ] && { [ ! -d /etc/primacy/server ] || [ -n "$former" ]; }; then
    install -d /etc/primacy/server
    install -m 640 -g "$server" server/* certs/ca.crt /etc/primacy/server/
fi

# With `appendonly yes` a server would ignore a snapshot that it has. So its data is prepared before it gets that line.
if ! grep -qxF "include $included" "$conf"; then
    install -m 640 -g "$server" primacy.conf "$included"
    chmod o= "$conf"
    systemctl stop "$unit"
    (umask 077 && cat "$conf" redis.conf >"$conf.next")
    trap 'rm -f "$conf.next"' EXIT
    primacy redis-prepare "$conf.next" >/dev/null ||
        fail "$unit is stopped, and $conf is unchanged; when that is mended, run this script again"
    { cat redis.conf && echo "include $included"; } >>"$conf"
fi

# group_of CONF
group_of() {
    sed -n '1s/^# Primacy: group \([^,]*\),.*/\1/p' "$1"
}

# The node may not write the files of a server. So this unit gives them new passwords and users, for the next start.
install -d /etc/systemd/system
renewal=/etc/systemd/system/primacy-passwords
cat >$renewal.path <<EOF
[Unit]
Description=Watches the passwords and users of Primacy
ConditionPathExists=$installed

[Path]
PathChanged=/etc/primacy
PathChanged=/var/lib/primacy/users

[Install]
WantedBy=primacy.service
EOF
cat >$renewal.service <<EOF
[Unit]
Description=Puts passwords and users into the files of its servers
ConditionPathExists=$installed
StartLimitIntervalSec=0

[Service]
Type=oneshot
# An operator changes several files at once.
ExecStart=sleep 1
EOF

# keep_logins INSTALLED MAIN: renews the passwords now and after each change, and the users after each change. The
# server starts with the file MAIN.
keep_logins() {
    command="primacy redis-conf -c $installed --group $(group_of "$1")"
    if grep -qF "[passwords.$(group_of "$1")" $installed; then
        echo "ExecStart=$command --renew $1" >>$renewal.service
        $command --renew "$1"
    fi
    echo "ExecStart=$command --only-changed --save-users $2" >>$renewal.service
}
keep_logins "$included" "$conf"

# add_drop_in UNIT CONF: lets the unit move the primary of the group in CONF away before its server stops.
add_drop_in() {
    install -d "/etc/systemd/system/$1.service.d"
    primacy redis-conf --systemd -c /etc/primacy/node.toml --group "$(group_of "$2")" \
        >"/etc/systemd/system/$1.service.d/primacy.conf"
    # A file that is replaced would be writable again, and these servers have no aclfile to save.
    echo "ReadOnlyPaths=/etc/$server" >>"/etc/systemd/system/$1.service.d/primacy.conf"
}
add_drop_in "$unit" primacy.conf
set -- "$unit"

# Each further group has a server of its own, with its data in /var/lib/NAME.
for file in servers/*.conf; do
    [ -e "$file" ] || continue
    name=$server-$(basename "$file" .conf)
    if [ ! -e "/etc/$server/$name.conf" ]; then
        [ ! -d "/var/lib/$name" ] || env -C "/var/lib/$name" primacy redis-prepare "$PWD/$file" >/dev/null
        install -m 640 -g "$server" "$file" "/etc/$server/$name.conf"
    fi
    cat >"/etc/systemd/system/$name.service" <<EOF
[Unit]
Description=$name, a member of a group of Primacy
After=network.target

[Service]
ExecStart=$(command -v "$server-server") /etc/$server/$name.conf
User=$server
StateDirectory=$name
StateDirectoryMode=0750
WorkingDirectory=/var/lib/$name
Restart=always
LimitNOFILE=65535
NoNewPrivileges=true
PrivateTmp=true
ProtectHome=true
ProtectSystem=strict

[Install]
WantedBy=multi-user.target
EOF
    add_drop_in "$name" "$file"
    keep_logins "/etc/$server/$name.conf" "/etc/$server/$name.conf"
    set -- "$@" "$name"
done
systemctl daemon-reload

for name in "$@" primacy-passwords.path; do
    start "$name"
done
start_node
