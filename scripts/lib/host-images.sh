# shellcheck shell=bash
# Stand-ins for the public images of Python, Postgres, crane and Docker, made of this machine's programs. Each function
# adds to a busybox in the directory that it gets. Sourced by base-image.sh.

# copy ROOT PATH...: files and directories, without parts that are large and that no example needs.
copy() {
    local to=$1
    shift
    tar -C / --exclude=bitcode --exclude='llvmjit*' --exclude='config-3.*' --exclude='python3.*/test' \
        --exclude=EXTERNALLY-MANAGED -cf - "${@#/}" | tar -C "$to" -xf -
}

# copy_libraries ROOT: the shared libraries of all programs and modules in it.
copy_libraries() {
    local to=$1 library
    mkdir -p "$to"/usr/{lib,lib64}
    ln -s usr/lib "$to/lib"
    ln -s usr/lib64 "$to/lib64"
    # ldd fails for scripts and static programs.
    { find "$to" -type f \( -perm -u+x -o -name '*.so' \) -exec ldd {} + 2>/dev/null || true; } |
        sed -n 's|^\t\(.* => \)\?\(/[^ ]*\) (0x.*|\2|p' | sort -u >"$to.libraries"
    while read -r library; do install -D "$library" "$to$library"; done <"$to.libraries"
}

# script ROOT NAME: a shell script from standard input, in the image's PATH.
script() {
    { echo '#!/bin/sh -e'; cat; } | install -D /dev/stdin "$1/usr/local/bin/$2"
}

python_rootfs() {
    local to=$1 python
    python=$(basename "$(realpath /usr/bin/python3)")
    compgen -G '/usr/share/python-wheels/pip-*.whl' >/dev/null || die "no pip: scripts/setup.sh fleet installs it"
    copy "$to" /usr/bin/python3 "/usr/bin/$python" "/usr/lib/$python" /usr/share/zoneinfo
    ln -s python3 "$to/usr/bin/python"
    /usr/bin/python3 -m zipfile -e /usr/share/python-wheels/pip-*.whl "$to/usr/local/lib/$python/dist-packages"
    script "$to" pip <<<'exec python -m pip "$@"'
}

postgres_rootfs() {
    local to=$1 home
    home=$(printf '%s\n' /usr/lib/postgresql/* | sort -V | tail -n 1)
    [ -x "$home/bin/postgres" ] || die "no postgres: scripts/setup.sh fleet installs it"
    copy "$to" "$home" /usr/share/postgresql /usr/share/zoneinfo /usr/lib/locale/C.utf8
    echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>"$to/etc/passwd"
    echo postgres:x:999: >>"$to/etc/group"
    install -d -o 999 -g 999 "$to/var/lib/postgresql" "$to/var/run/postgresql"
    script "$to" pg_isready <<<"exec $home/bin/pg_isready \"\$@\""
    script "$to" entrypoint <<END
export PATH=$home/bin:\$PATH PGDATA=/var/lib/postgresql/data
echo "\${POSTGRES_PASSWORD:?}" >/tmp/password
initdb --no-sync --locale=C.UTF-8 --auth-host=scram-sha-256 --pwfile=/tmp/password
for sql in /docker-entrypoint-initdb.d/*.sql; do
    [ ! -f "\$sql" ] || postgres --single postgres <"\$sql"
done
exec "\$@"
END
}

crane_rootfs() {
    have crane || die "no crane: scripts/setup.sh fleet installs it"
    install -D "$(command -v crane)" "$1/usr/local/bin/crane"
}

# Its containers have no network: the image lacks iptables.
docker_rootfs() {
    local to=$1 program
    install -D "$(docker_path)" "$to/usr/local/bin/docker"
    for program in dockerd containerd containerd-shim-runc-v2 runc; do
        install "$(command -v "$program")" "$to/usr/local/bin/$program"
    done
    script "$to" entrypoint <<'END'
# In cgroup v2, a group that has processes cannot pass controllers on.
if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir -p /sys/fs/cgroup/engine
    echo $$ >/sys/fs/cgroup/engine/cgroup.procs
    for controller in $(cat /sys/fs/cgroup/cgroup.controllers); do
        echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control
    done
fi
exec "$@" --bridge=none --iptables=false --ip6tables=false
END
}
