#!/bin/sh
# Starts the server of a site with the lines that `primacy init` has written for it.
set -eu
dir=/var/lib/primacy/redis
umask 077
mkdir -p $dir
{ printf 'dir %s\nappendonly yes\n' $dir && cat "/secrets/$SITE/redis.conf" "/secrets/$SITE/primacy.conf"; } >$dir/primacy.conf
# The lines that `primacy redis-set` appends to this file stay.
[ -s $dir/server.conf ] || echo "include $dir/primacy.conf" >$dir/server.conf
exec redis-server $dir/server.conf
