# shellcheck shell=bash
# Stand-ins for public images, made of this machine's programs. Each function NAME_rootfs adds to a busybox in the
# directory that it gets. Sourced by base-image.sh.

# copy ROOT PATH...: copies files and directories into ROOT, except for large parts that no example needs.
copy() {
    local to=$1
    shift
    tar -C / --exclude=bitcode --exclude='llvmjit*' --exclude='config-3.*' --exclude='python3.*/test' \
        --exclude=EXTERNALLY-MANAGED -cf - "${@#/}" | tar -C "$to" -xf -
}

# copy_libraries ROOT: copies the shared libraries that the programs and modules in ROOT need.
copy_libraries() {
    local to=$1 library
    mkdir -p "$to"/usr/{lib,lib64}
    ln -s usr/lib "$to/lib"
    ln -s usr/lib64 "$to/lib64"
    # ldd fails for scripts and static programs. It also reports some programs as static although they need the dynamic
    # loader, so /bin/sh is included to get the loader.
    { find -H /bin/sh "$to" -type f \( -perm -u+x -o -name '*.so' \) -exec ldd {} + 2>/dev/null || true; } |
        sed -n 's|^\t\(.* => \)\?\(/[^ ]*\) (0x.*|\2|p' | sort -u >"$to.libraries"
    while read -r library; do install -D "$library" "$to$library"; done <"$to.libraries"
}

# script ROOT NAME: installs standard input as a shell script in the image's PATH.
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
    install -d -o 999 -g 999 "$to"/var/lib/postgresql{,/data} "$to/var/run/postgresql"
    script "$to" pg_isready <<<"exec $home/bin/pg_isready \"\$@\""
    script "$to" entrypoint <<END
export PATH=$home/bin:\$PATH PGDATA=/var/lib/postgresql/data
[ ! -f \$PGDATA/PG_VERSION ] || exec "\$@"
echo "\${POSTGRES_PASSWORD:?}" >/tmp/password
initdb --no-sync --locale=C.UTF-8 --auth-host=scram-sha-256 --pwfile=/tmp/password
echo "listen_addresses = '*'" >>\$PGDATA/postgresql.conf
echo 'host all all all scram-sha-256' >>\$PGDATA/pg_hba.conf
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

docker_rootfs() {
    local to=$1 program
    install -D "$(docker_path)" "$to/usr/local/bin/docker"
    for program in dockerd containerd containerd-shim-runc-v2 runc docker-proxy iptables ip6tables; do
        install "$(command -v "$program")" "$to/usr/local/bin/$program"
    done
    copy "$to" /usr/lib/*/xtables
    script "$to" entrypoint <<'END'
# In cgroup v2, a group that has processes cannot pass controllers on.
if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir -p /sys/fs/cgroup/engine
    for pid in $(cat /sys/fs/cgroup/cgroup.procs); do echo "$pid" >/sys/fs/cgroup/engine/cgroup.procs || true; done
    for controller in $(cat /sys/fs/cgroup/cgroup.controllers); do
        echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control
    done
fi
mount --make-rshared /
exec "$@"
END
}

# shellcheck disable=SC2154  # cache is set by common.sh
docker_clients_rootfs() {
    local to=$1
    python_rootfs "$to"
    cp -r "$cache"/docker-clients/lib/python*/site-packages/* "$to"/usr/local/lib/python*/dist-packages
    install -D -t "$to/usr/local/bin" "$cache/docker-sid/docker"
    install -D -t "$to/usr/libexec/docker/cli-plugins" "$cache"/docker-plugins/*
}

# ---- the images that `longshore init` names ------------------------------------------

with_python_rootfs() {
    python_rootfs "$1"
    # `python -m venv` installs pip from these wheels.
    copy "$1" /usr/share/python-wheels
    # uv finds out which C library the system has from a shell that is not static.
    install /bin/dash "$1/usr/bin/dash"
    # Compiled wheels may need these libraries.
    cp --parents -L /usr/lib/*-linux-gnu/lib{gcc_s,dl,pthread,rt,util}.so.[0-9] "$1"
}

with_node_rootfs() {
    local to=$1 npm
    npm=$(dirname "$(dirname "$(realpath "$(command -v npm)")")")
    install -D "$(realpath "$(command -v node)")" "$to/usr/bin/node"
    # Debian's npm keeps its modules in another directory, behind symbolic links.
    if [ -d /usr/share/nodejs/npm ]; then mkdir -p "$to/usr/share" && cp -rL /usr/share/nodejs "$to/usr/share/"; fi
    [ -e "$to$npm" ] || copy "$to" "$npm"
    script "$to" npm <<<"exec node $npm/bin/npm-cli.js \"\$@\""
}

with_rust_rootfs() {
    local to=$1 sysroot
    sysroot=$(rustc --print sysroot)
    install -D -t "$to/usr/local/bin" "$sysroot"/bin/{cargo,rustc,rustdoc}
    tar -C "$sysroot" --exclude=lib/rustlib/src -cf - lib | tar -C "$to/usr/local" -xf -
    # rustc links through cc, which needs no compiler for that.
    install "$(realpath /usr/bin/cc)" "$to/usr/bin/cc"
    install "$(realpath /usr/bin/ld)" "$to/usr/bin/ld"
    copy "$to" /usr/lib/gcc/*/*/{collect2,crt*.o,libgcc*,liblto_plugin.so,lto-wrapper} \
        /usr/lib/*-linux-gnu/{*crt[1in].o,lib{c,m}.so,libmvec.so.1,lib{c_nonshared,dl,pthread,rt,util}.a}
}

with_go_rootfs() {
    local to=$1
    mkdir -p "$to/usr/local/go"
    tar -C "$(go env GOROOT)" --dereference --exclude=./test --exclude=./api --exclude=./src/cmd --exclude=testdata \
        --exclude='*_test.go' -cf - . | tar -C "$to/usr/local/go" -xf -
    script "$to" go <<<'exec /usr/local/go/bin/go "$@"'
}

# ---- the images of compose.yaml and Dockerfile ---------------------------------------

rabbitmq_rootfs() {
    local to=$1
    copy "$to" /usr/lib/erlang /usr/lib/rabbitmq /usr/bin/erl /usr/bin/bash /usr/lib/locale/C.utf8
    echo rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh >>"$to/etc/passwd"
    echo rabbitmq:x:999: >>"$to/etc/group"
    install -d -o 999 -g 999 "$to"/{etc,var/lib,var/log}/rabbitmq
    echo '[rabbitmq_prometheus].' >"$to/etc/rabbitmq/enabled_plugins"
    script "$to" entrypoint <<<'HOME=/var/lib/rabbitmq LANG=C.UTF-8 RABBITMQ_LOGS=- exec /usr/lib/rabbitmq/bin/rabbitmq-server'
}

registry_rootfs() {
    local to=$1
    have docker-registry || die "no docker-registry: scripts/setup.sh compose installs it"
    copy "$to" /usr/bin/docker-registry
    printf '%s\n' 'version: 0.1' 'storage: {filesystem: {rootdirectory: /var/lib/registry}}' 'http: {addr: ":5000"}' \
        >"$to/etc/registry.yml"
    script "$to" entrypoint <<<'exec docker-registry serve /etc/registry.yml'
}

prometheus_rootfs() {
    local to=$1
    have prometheus || die "no prometheus: scripts/setup.sh compose installs it"
    copy "$to" /usr/bin/prometheus
    install -d -o 65534 -g 65534 "$to"/{etc/,}prometheus
    script "$to" entrypoint <<<'exec prometheus --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/prometheus'
}

# A placeholder for Grafana, which Debian does not package. It only passes the health check, so that a test can inspect
# the mounted files.
no_grafana_rootfs() {
    install -D -m 644 /dev/null "$1/www/api/health"
    script "$1" entrypoint <<<'trap exit TERM; httpd -f -p 3000 -h /www & wait'
}

# The Dockerfile's base with the packages that it would install, since the build may have no network.
git_rootfs() {
    local to=$1 library
    mkdir -p "$to/var/lib"
    copy "$to" /etc/ssl/certs/ca-certificates.crt /usr/bin/{git,ssh} /usr/lib/git-core
    for library in libgcc_s.so.1 libm.so.6; do
        library=$(ldconfig -p | awk -v name=$library '$1 == name && !found++ { print $NF }')
        install -D "$library" "$to$(realpath "${library%/*}")/${library##*/}"
    done
}

# rust_files ROOT: this machine's toolchain, and the crates of Cargo.lock, since the build may have no network.
rust_files() {
    local to=$1/usr/local sysroot
    sysroot=$(rustc --print sysroot)
    mkdir -p "$to"/{bin,cargo}
    cp "$sysroot"/bin/{cargo,rustc} "$to/bin"
    tar -C "$sysroot" --exclude=lib/rustlib/src -cf - lib | tar -C "$to" -xf -
    # shellcheck disable=SC2154  # root is set by common.sh
    cargo vendor --quiet --locked --respect-source-config --manifest-path "$root/Cargo.toml" "$to/cargo/vendor" >/dev/null
    printf '%s\n' 'source.crates-io.replace-with = "vendor"' 'source.vendor.directory = "/usr/local/cargo/vendor"' \
        >"$to/cargo/config.toml"
}

# sudo_for ROOT USER ID HOME SHELL: a user who may use sudo.
sudo_for() {
    local to=$1
    copy "$to" /usr/bin/sudo /usr/libexec/sudo /usr/lib/*/security/pam_permit.so
    mkdir -p "$to/etc/pam.d"
    echo "$2:x:$3:$3::$4:$5" >>"$to/etc/passwd"
    echo "$2:x:$3:" >>"$to/etc/group"
    printf '%s required pam_permit.so\n' auth account session >"$to/etc/pam.d/sudo"
    install -m 440 /dev/stdin "$to/etc/sudoers" <<<"$2 ALL=(ALL) NOPASSWD: ALL"
}

# Adds the programs and the user that E2B's clients expect in a sandbox.
sandbox_rootfs() {
    local to=$1
    python_rootfs "$to"
    copy "$to" /usr/bin/{bash,curl,git,install,pgrep,tput} /usr/sbin/user{add,del} /usr/{lib,share}/git-core /usr/lib/terminfo
    # A replacement for Debian's adduser, which needs Perl. Inspect's checks call it with the user name as the last
    # argument.
    script "$to" adduser <<'END'
for name; do :; done
[ "$name" = --help ] || /usr/sbin/useradd --create-home "$name"
END
    script "$to" userdel <<<'exec /usr/sbin/userdel "$@"'
    sed -i /^tester:/d "$to"/etc/{passwd,group}
    mv "$to"/home/{tester,user}
    sudo_for "$to" user 1000 /home/user /bin/bash
}

# Adds the tools that download packages, and sudo for the user `dev`.
tools_rootfs() {
    local to=$1
    python_rootfs "$to"
    with_node_rootfs "$to"
    copy "$to" /usr/bin/{curl,git,apt-get,dpkg} /usr/lib/git-core/git-remote-http{,s} /usr/lib/apt/methods /usr/share/dpkg
    install -D "$(rustup which cargo 2>/dev/null || command -v cargo)" "$to/usr/bin/cargo"
    mkdir -p "$to"/etc/apt/{apt.conf.d,preferences.d} "$to"/var/{lib/{apt/lists/partial,dpkg},cache/apt/archives/partial}
    touch "$to/var/lib/dpkg/status"
    sudo_for "$to" dev 1500 /tmp /bin/sh
}

clients_rootfs() {
    local to=$1 java
    tools_rootfs "$to"
    java=$(dirname "$(dirname "$(realpath /usr/bin/java)")")
    copy "$to" "$java"/{bin,conf,lib} /etc/{java-*,maven} /usr/share/{java,maven} /usr/bin/ssh /usr/lib/python3/dist-packages
    script "$to" mvn <<<"JAVA_HOME=$java exec /usr/share/maven/bin/mvn \"\$@\""
    install "$(printf '%s\n' /usr/lib/postgresql/*/bin/psql | sort -V | tail -n 1)" "$to/usr/bin/"
    cat >"$to.go" <<'END'
package main

import (
	"net/http"
	"os"
)

func main() {
	response, err := http.Get(os.Args[1])
	if err != nil {
		panic(err)
	}
	response.Write(os.Stdout)
}
END
    CGO_ENABLED=0 go build -o "$to/usr/bin/go-get" "$to.go"
}

runner_rootfs() {
    local to=$1
    tools_rootfs "$to"
    rm "$to/usr/bin/cargo"
    copy "$to" /usr/bin/{bash,chown,cp,find,grep,gzip,install,sed,sha256sum,sort,tar,xargs,zstd,zstdmt,unzstd} /usr/{lib,share}/git-core
    install "$(docker_path)" "$to/usr/bin/docker"
    # GitHub's runner loads these libraries.
    copy "$to" /usr/lib/*-linux-gnu/lib{rt,dl,pthread,icuuc,icui18n,icudata}.so.*
    install -d -o 1500 -g 1500 "$to/home/dev"
    sed -i '/^dev:/s|:/tmp:|:/home/dev:|' "$to/etc/passwd"
}
