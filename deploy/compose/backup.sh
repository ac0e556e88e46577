#!/bin/sh
# Makes the key of the backup once, and the two files of the nodes that switch the backup on.
set -eu
umask 077
mkdir -p /secrets/backup
cd /secrets/backup
[ -s backup.key ] || od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' >backup.key
sed '/^\[\[redis]]/a backup_store = "default"' ../groups.toml >next
mv next groups.toml
sed 's|/secrets/groups.toml|groups.toml|' /etc/primacy/node.toml - >next <<EOF

[backup]
stores.default.url = "/backup"
keys.default.file  = "backup.key"
scratch.address    = "127.0.0.1:6390"
EOF
mv next node.toml
