#!/bin/sh
# Starts the server of a site with the lines that `primacy init` has written for it.
set -eu
dir=/var/lib/primacy/redis
umask 077
mkdir -p $dir
own=/secrets/$SITE
{
    printf 'dir %s\nappendonly yes\n' $dir
    # All sites share /etc/primacy here, so the certificates stay where they were written.
    sed "s|/etc/primacy/server/ca|$own/certs/ca|; s|/etc/primacy|$own|" "$own/redis.conf"
    cat "$own/primacy.conf"
} >$dir/primacy.conf
# The lines that `primacy redis-set` appends to this file stay.
[ -s $dir/server.conf ] || echo "include $dir/primacy.conf" >$dir/server.conf
exec redis-server $dir/server.conf
