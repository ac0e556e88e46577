#!/bin/bash
# The first process of a host, in its own namespaces. The host's files are in the working directory, and outlast it.
set -eu
if [ ! -d etc ]; then
    mkdir -p etc/redis lib/redis
    cp -a /etc/alternatives /etc/ld.so.cache etc/
    printf '%s:x:0:0::/:/bin/sh\n' root primacy redis >etc/passwd
    printf '%s:x:0:\n' root primacy redis >etc/group
    echo 'dir /var/lib/redis' >etc/redis/redis.conf
fi
mount --bind etc /etc
mount --bind lib /var/lib
mount -t tmpfs run /run
systemctl start redis-server
[ ! -e /etc/primacy/node.toml ] || systemctl start primacy || true
touch booted
sleep 900 &
wait
