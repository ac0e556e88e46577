#!/bin/sh
# Starts the server of a site with the lines that `primacy init` has written for it.
set -eu
dir=/var/lib/primacy/redis
umask 077
mkdir -p $dir
{ printf 'dir %s\nappendonly yes\n' $dir && cat "/secrets/$SITE/redis.conf" "/secrets/$SITE/primacy.conf"; } >$dir/redis.conf
exec redis-server $dir/redis.conf
