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
        sed -n 's|^\t\(.* => \)\?\(/[^ ]*\) (0x.*|\2|p' | awk -v own="$to/" 'index($0, own) != 1' | sort -u >"$to.libraries"
    while read -r library; do install -D "$library" "$to$library"; done <"$to.libraries"
    # Only with this does the loader find a library outside its own directories, such as one of a newer GCC.
    install -D -m 644 /etc/ld.so.cache "$to/etc/ld.so.cache"
}

# script ROOT NAME: installs standard input as a shell script in the image's PATH.
script() {
    { echo '#!/bin/sh -e'; cat; } | install -D /dev/stdin "$1/usr/local/bin/$2"
}

# This machine's Python in /usr/local, as in the official image. It can import the packages of the tests' environments.
python_rootfs() {
    local to=$1 prefix python
    read -r prefix python < <(python3 -c 'import sys; print(sys.base_prefix, "python%d.%d" % sys.version_info[:2])')
    if [ "$prefix" = /usr ]; then debian_python "$to"; return; fi
    prefix=$(realpath "$prefix")
    mkdir -p "$to"/usr/local/{bin,lib}
    strip -o "$to/usr/local/bin/$python" "$prefix/bin/$python"
    tar -C "$prefix/lib" --exclude="$python"/{test,site-packages,idlelib,config-3.\*} --exclude={_tkinter,_test}'*.so' \
        -cf - "$python" | tar -C "$to/usr/local/lib" -xf -
    # Such a build brings libraries of its own, and looks for them beside itself.
    ldd "$prefix/bin/$python" "$prefix/lib/$python"/lib-dynload/*.so |
        awk -v own="$prefix/" 'index($3, own) == 1 && $1 !~ /^lib(tcl|tk)/ && !seen[$1]++ { print $3 }' |
        xargs -r install -t "$to/usr/local/lib"
    copy "$to" /usr/share/zoneinfo
    ln -s "/usr/local/bin/$python" "$to/usr/local/bin/python"
    ln -s "/usr/local/bin/$python" "$to/usr/local/bin/python3"
    ln -s "/usr/local/bin/$python" "$to/usr/bin/python3"
    python3 -m zipfile -e "$prefix/lib/$python"/ensurepip/_bundled/pip-*.whl "$to/usr/local/lib/$python/site-packages"
    script "$to" pip <<<'exec python -m pip "$@"'
}

# Debian's Python, for the images that hold Debian's packages for it, or projects that are locked to it.
debian_python() {
    local to=$1 python
    python=$(basename "$(realpath /usr/bin/python3)")
    compgen -G '/usr/share/python-wheels/pip-*.whl' >/dev/null || die "no pip: scripts/setup.sh fleet installs it"
    copy "$to" /usr/bin/python3 "/usr/bin/$python" "/usr/lib/$python" /usr/share/zoneinfo
    ln -s python3 "$to/usr/bin/python"
    /usr/bin/python3 -m zipfile -e /usr/share/python-wheels/pip-*.whl "$to/usr/local/lib/$python/dist-packages"
    script "$to" pip <<<'exec python -m pip "$@"'
}

# compile_pip ROOT: halves the time of pip's start, for the images in which tests start it often.
compile_pip() { /usr/bin/python3 -E -m compileall -q -s "$1" -p / "$1"/usr/local/lib/python*/dist-packages/pip; }

postgres_rootfs() {
    local to=$1 home program
    home=$(printf '%s\n' /usr/lib/postgresql/* | sort -V | tail -n 1)
    [ -x "$home/bin/postgres" ] || die "no postgres: scripts/setup.sh fleet installs it"
    copy "$to" "$home" /usr/share/postgresql /usr/share/zoneinfo /usr/lib/locale/C.utf8
    echo postgres:x:999:999::/var/lib/postgresql:/bin/sh >>"$to/etc/passwd"
    echo postgres:x:999: >>"$to/etc/group"
    install -d -o 999 -g 999 "$to"/var/lib/postgresql{,/data} "$to/var/run/postgresql"
    for program in pg_isready psql; do script "$to" "$program" <<<"exec $home/bin/$program \"\$@\""; done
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
    cp -r "$cache"/docker-clients/lib/python*/site-packages/* "$to"/usr/local/lib/python*/*-packages
    install -D -t "$to/usr/local/bin" "$cache/docker-sid/docker"
    install -D -t "$to/usr/libexec/docker/cli-plugins" "$cache"/docker-plugins/*
}

# ---- the images that `longshore init` names ------------------------------------------

# copy_packages ROOT PACKAGE...: copies the files of installed Debian packages into ROOT, without their manuals.
copy_packages() {
    local to=$1
    shift
    dpkg --listfiles "$@" | sed -E 's,^/(s?bin|lib)/,/usr/\1/,' |
        grep -E '^/usr/(bin|include|lib|libexec|share/cmake[^/]*)/' | grep -vE '/gconv/|san\.a$|/lto1$|/lto-dump' |
        tar --no-recursion --ignore-failed-read -cf - -T - 2>/dev/null | tar -C "$to" -xf -
}

# The official images are Debian or Ubuntu, whose shell and tools differ from those of busybox.
debian_tools() {
    copy_packages "$1" bash coreutils dash findutils grep mawk sed
    ln -sf mawk "$1/usr/bin/awk"
    install /usr/sbin/useradd "$1/usr/bin/useradd"
}

c_compiler() {
    local major triple
    major=$(/usr/bin/gcc -dumpversion) triple=$(/usr/bin/gcc -dumpmachine)
    # shellcheck disable=SC2046  # newer Debians have more of these packages
    copy_packages "$1" make libc6 lib{c6,crypt}-dev libgcc-{s1,"$major-dev"} linux-libc-dev binutils{,-"${triple/_/-}"} \
        $(dpkg-query --show --showformat '${db:Status-Status} ${Package}\n' {gcc,cpp}{,"-$major"}{,"-${triple/_/-}"} \
            2>/dev/null | sed -n 's/^installed //p')
    ln -sf gcc "$1/usr/bin/cc"
}

with_python_rootfs() {
    debian_python "$1"
    compile_pip "$1"
    debian_tools "$1"
    c_compiler "$1"
    # `python -m venv` installs pip from these wheels.
    copy "$1" /usr/share/python-wheels /usr/include/python3* /usr/include/*/python3*
}

with_node_rootfs() {
    debian_tools "$1"
    node_rootfs "$1"
}

node_rootfs() {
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
    debian_tools "$to"
    c_compiler "$to"
    install -d -m 777 "$to/usr/local/cargo"
}

with_go_rootfs() {
    local to=$1 std=$cache/go-std
    mkdir -p "$to"/usr/local/go "$to/var/cache" "$std"
    tar -C "$(go env GOROOT)" --dereference --exclude=./test --exclude=./api --exclude=./src/cmd --exclude=testdata \
        --exclude='*_test.go' -cf - . | tar -C "$to/usr/local/go" -xf -
    script "$to" go <<<'exec /usr/local/go/bin/go "$@"'
    debian_tools "$to"
    c_compiler "$to"
    install -d -m 1777 "$to/go"
    # The official image has no compiled standard library. This one has, which saves a minute in each test.
    { echo 'package std'; go list -f '{{if .GoFiles}}import _ "{{.ImportPath}}"{{end}}' std | grep -vE 'internal|vendor'; } \
        >"$std/std_test.go"
    (cd "$std" && GOCACHE=$std/cache go test -exec true std_test.go >/dev/null)
    cp -r "$std/cache" "$to/var/cache/go"
    chmod -R a+rwX "$to/var/cache/go"
}

java_files() {
    local to=$1 java
    java=$(dirname "$(dirname "$(realpath /usr/bin/javac)")")
    debian_tools "$to"
    copy "$to" "$java"/{bin,conf,lib,release} /etc/java-*
    ln -s "$java" "$to/usr/lib/java-home"
    ln -s "$java"/bin/java{,c} "$to/usr/bin/"
}

with_maven_rootfs() {
    java_files "$1"
    copy "$1" /etc/maven /usr/share/{java,maven}
    ln -s /usr/share/maven/bin/mvn "$1/usr/bin/"
}

with_gradle_rootfs() {
    java_files "$1"
    mkdir "$1/opt"
    cp -rL "$cache"/gradle/share/gradle-* "$1/opt/gradle"
    ln -s /opt/gradle/bin/gradle "$1/usr/bin/"
}

with_cmake_rootfs() {
    debian_tools "$1"
    c_compiler "$1"
    copy_packages "$1" cmake cmake-data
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
package_tools() {
    local to=$1
    debian_python "$to"
    node_rootfs "$to"
    copy "$to" /usr/bin/{curl,git,apt-get,dpkg} /usr/lib/git-core/git-remote-http{,s} /usr/lib/apt/methods /usr/share/dpkg
    install -D "$(rustup which cargo 2>/dev/null || command -v cargo)" "$to/usr/bin/cargo"
    mkdir -p "$to"/etc/apt/{apt.conf.d,preferences.d} "$to"/var/{lib/{apt/lists/partial,dpkg},cache/apt/archives/partial}
    touch "$to/var/lib/dpkg/status"
    sudo_for "$to" dev 1500 /tmp /bin/sh
}

tools_rootfs() {
    package_tools "$1"
    compile_pip "$1"
}

clients_rootfs() {
    local to=$1 java
    tools_rootfs "$to"
    java=$(dirname "$(dirname "$(realpath /usr/bin/java)")")
    copy "$to" "$java"/{bin,conf,lib} /etc/{java-*,maven} /usr/share/{java,maven} /usr/bin/{dig,ssh} /usr/lib/python3/dist-packages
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
    package_tools "$to"
    rm "$to/usr/bin/cargo"
    copy "$to" /usr/bin/{bash,chown,cp,find,grep,gzip,install,sed,sha256sum,sort,tar,xargs,zstd,zstdmt,unzstd} /usr/{lib,share}/git-core
    install "$(docker_path)" "$to/usr/bin/docker"
    # GitHub's runner loads these libraries.
    copy "$to" /usr/lib/*-linux-gnu/lib{rt,dl,pthread,icuuc,icui18n,icudata}.so.*
    install -d -o 1500 -g 1500 "$to/home/dev"
    sed -i '/^dev:/s|:/tmp:|:/home/dev:|' "$to/etc/passwd"
}
