#!/usr/bin/env bash
# daemons.sh FOLDER: runs Postgres and an ssh server until standard input is closed. It must run as root, and as process
# 1 of new PID and mount namespaces. FOLDER has the client's public key.
set -euo pipefail
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
mount -t tmpfs -o mode=755 tmpfs /mnt
cd /mnt
install -D -m 600 "$1/id.pub" .ssh/authorized_keys
cp -r "$1/files/git" git
printf '%s\n' 'root:*:0:0::/mnt:/bin/sh' 'db:*:999:999::/:/bin/sh' >passwd
mount --bind passwd /etc/passwd
{
    dropbearkey -t ed25519 -f key
    dropbear -r key -P pid -s
    install -d -o db data
    as_db=(setpriv --reuid 999 --regid 999 --clear-groups)
    "${as_db[@]}" "$postgres/initdb" --no-sync --no-locale --auth trust data
    echo 'host all all all trust' >>data/pg_hba.conf
    "${as_db[@]}" "$postgres/pg_ctl" -D data -o '-h 0.0.0.0 -k /mnt/data' start
} >&2
echo ready
cat
