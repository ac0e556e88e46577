#!/bin/sh
# Makes the secrets of the backup once, and the two files of the nodes that switch the backup on.
set -eu
umask 077
mkdir -p /secrets/backup
cd /secrets/backup
for file in backup.key scratch.password; do
    [ -s $file ] || od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' >$file
done
echo "requirepass $(cat scratch.password)" >scratch.conf
sed '/^\[\[redis]]/a backup_store = "default"' ../groups.toml >next
mv next groups.toml
sed 's|/secrets/groups.toml|groups.toml|' /etc/primacy/node.toml - >next <<EOF

[backup]
stores.default.url = "/backup"
keys.default.file  = "backup.key"
scratch            = {address = "127.0.0.1:6390", password_file = "scratch.password"}
EOF
mv next node.toml
