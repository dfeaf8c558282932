#!/usr/bin/env bash
# Makes base images without an image registry, in the engine at DOCKER_HOST (or Docker's default engine).
#
#   base-image.sh busybox [TAG]     Debian's static busybox; default busybox:latest
#   base-image.sh debian-cc [TAG]   Debian bookworm with gcc and make;
#                                   default longshore-demo/debian-cc:bookworm
#   base-image.sh debian-cc-files   only downloads for that, so that it can be made without a network
#   base-image.sh python [TAG]      this machine's Python with pip; default python:3.15-slim
#   base-image.sh postgres [TAG]    this machine's Postgres; default postgres:15
#   base-image.sh crane [TAG]       this machine's crane; default alpine/crane:latest
#   base-image.sh docker [TAG]      this machine's Docker Engine and client; default docker:dind
#   base-image.sh docker-clients TAG
#                                   sid's docker, compose and buildx, and Testcontainers for Python
#   base-image.sh rabbitmq TAG, registry TAG, prometheus TAG
#                                   this machine's, set up like the public images
#   base-image.sh tools TAG         this machine's pip, npm, cargo, apt, git, curl and sudo
#   base-image.sh clients TAG       tools, with this machine's Maven, aiohttp, dig, ssh and psql, and a Go program
#   base-image.sh sandbox TAG       this machine's programs, as examples/sandboxes/Dockerfile has them
#   base-image.sh runner TAG        tools, with what templates/runner/Dockerfile has for the runners
#   base-image.sh no-grafana TAG    a placeholder that passes Grafana's health check
#   base-image.sh git TAG           this machine's glibc, git and ssh
#   base-image.sh rust TAG          debian-cc with this machine's Rust and our crates
#   base-image.sh with-python TAG, with-node TAG, with-rust TAG, with-go TAG,
#                 with-maven TAG, with-gradle TAG, with-cmake TAG
#                                   this machine's tools of one language, like the language's official image
#   base-image.sh test              the images of the tests: longshore-test/*
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"
# shellcheck source=scripts/lib/host-images.sh
. "$(dirname "$0")/lib/host-images.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# ---- busybox ------------------------------------------------------------------

busybox_rootfs() {
    local to=$1 applet
    mkdir -p "$to"/{usr/bin,etc,proc,sys,dev,root,tmp,home/tester}
    chmod 1777 "$to/tmp"
    chmod 700 "$to/root"
    ln -s usr/bin "$to/bin"
    ln -s usr/bin "$to/sbin"
    cp "$(command -v busybox)" "$to/usr/bin/busybox"
    for applet in $(busybox --list); do
        [ "$applet" = busybox ] || ln -s busybox "$to/usr/bin/$applet"
    done
    printf '%s\n' root:x:0:0:root:/root:/bin/sh tester:x:1000:1000::/home/tester:/bin/sh \
        nobody:x:65534:65534::/nonexistent:/bin/false >"$to/etc/passwd"
    printf '%s\n' root:x:0: tester:x:1000: nogroup:x:65534: >"$to/etc/group"
    chown -R 1000:1000 "$to/home/tester"
}

busybox_tar() {
    have busybox || die "no busybox: scripts/setup.sh demo installs it"
    busybox_rootfs "$work/root"
    # Make the tar reproducible, so that all Docker Engines get the same layer, as they would from a pull.
    tar -C "$work/root" --numeric-owner --sort=name --mtime="$(command -v busybox)" -cf "$work/busybox.tar" .
}

# import TAR TAG [CHANGE...]
import() {
    local tar=$1 tag=$2 change
    local -a flags=()
    shift 2
    for change; do flags+=(--change "$change"); done
    # Podman would take a short name for that of any image whose name ends with it.
    [[ $tag =~ ^[^/]*[.:][^/]*/ ]] || tag=docker.io/$tag
    docker_cli import "${flags[@]}" "$tar" "$tag" >/dev/null
}

# The second image has a configuration that a commit would inherit. The tests check that Longshore's commits restore it.
test_images() {
    busybox_tar
    import "$work/busybox.tar" longshore-test/busybox:latest \
        'ENV PATH=/usr/bin:/bin' 'CMD ["sh"]'
    import "$work/busybox.tar" longshore-test/configured:latest \
        'ENV PATH=/usr/bin:/bin' 'ENV FROM_IMAGE=yes' 'USER tester' 'WORKDIR /home/tester' \
        'ENTRYPOINT ["/bin/echo", "entrypoint"]' 'CMD ["cmd"]'
}

# ---- programs of this machine ---------------------------------------------------

# host_image NAME TAG [CHANGE...]
host_image() {
    local name=$1 tag=$2
    shift 2
    busybox_rootfs "$work/root"
    "${name}_rootfs" "$work/root"
    copy_libraries "$work/root"
    tar -C "$work/root" --numeric-owner -cf - . | import - "$tag" 'ENV PATH=/usr/local/bin:/usr/bin' "$@"
}

# ---- Debian with a C compiler --------------------------------------------------

packages=(gcc make libc6-dev)

# Waits only a short time for the registry, since the image can be built without one. The container uses the host's
# network: the demo's engine has no other with access to the Internet.
debian_pulled() {
    local tag=$1 name=longshore-base-$$
    timeout 30 "$(docker_path)" pull -q debian:bookworm-slim >/dev/null 2>&1 || return 1
    say "debian:bookworm-slim pulled; installing ${packages[*]} in it"
    if docker_cli run --name "$name" --network host debian:bookworm-slim sh -ec "
        apt-get -q update
        DEBIAN_FRONTEND=noninteractive apt-get -qy install --no-install-recommends ${packages[*]}
        apt-get clean; rm -rf /var/lib/apt/lists/*" >"$work/apt.log" 2>&1
    then docker_cli commit --change 'CMD ["bash"]' "$name" "$tag" >/dev/null
    else say "apt-get failed: $(tail -n 1 "$work/apt.log")"
    fi
    docker_cli rm -f "$name" >/dev/null
    docker_cli image inspect "$tag" >/dev/null 2>&1
}

debian_tar=$cache/debian-cc-bookworm.tar

debian_files() {
    local tar=$debian_tar list
    take_turn debian-cc
    if [ ! -f "$tar" ]; then
        have debootstrap || die "no debootstrap: scripts/setup.sh demo installs it"
        say "building a Debian with debootstrap (once; kept in $tar)"
        list=$(IFS=,; echo "${packages[*]}")
        as_root debootstrap --variant=minbase --include="$list" bookworm "$work/debian" "$(debian_mirror)" \
            >"$work/debootstrap.log" 2>&1 || { tail -n 20 "$work/debootstrap.log" >&2; die "debootstrap failed"; }
        mkdir -p "$cache"
        as_root tar -C "$work/debian" --numeric-owner --exclude='./var/cache/apt/archives/*.deb' \
            --exclude='./var/lib/apt/lists/*' --exclude='./dev/*' -cf - . >"$tar.$$"
        as_root rm -rf "$work/debian"
        mv "$tar.$$" "$tar"
    fi
    end_turn
}

debian_bootstrapped() {
    debian_files
    import "$debian_tar" "$1" 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' 'CMD ["bash"]'
}

debian_cc() {
    if docker_cli image inspect "$1" >/dev/null 2>&1; then return; fi
    debian_pulled "$1" || debian_bootstrapped "$1"
}

# ---- command line ----------------------------------------------------------------

case ${1:-} in
    busybox)
        busybox_tar
        import "$work/busybox.tar" "${2:-busybox:latest}" 'ENV PATH=/usr/bin:/bin' 'CMD ["sh"]'
        ;;
    debian-cc) debian_cc "${2:-longshore-demo/debian-cc:bookworm}" ;;
    debian-cc-files) debian_files ;;
    python) host_image python "${2:-python:3.15-slim}" 'CMD ["python"]' ;;
    # Set STOPSIGNAL only if a tag is given, because Docker Engine 20.10 refuses it in an import. Only the Compose test
    # gives a tag, and only that test stops the server.
    postgres)
        host_image postgres "${2:-postgres:15}" 'USER postgres' 'ENTRYPOINT ["entrypoint"]' 'CMD ["postgres"]' \
            ${2:+"STOPSIGNAL SIGINT"}
        ;;
    crane) host_image crane "${2:-alpine/crane:latest}" 'ENTRYPOINT ["crane"]' ;;
    # The image declares a volume for Docker's data, because overlay2 does not work on top of another overlay.
    docker)
        host_image docker "${2:-docker:dind}" 'VOLUME /var/lib/docker' 'ENTRYPOINT ["entrypoint"]' 'CMD ["dockerd"]'
        ;;
    docker-clients) host_image docker_clients "${2:?a tag}" ;;
    # GitHub's runner needs either ICU or this variable.
    runner) host_image runner "${2:?a tag}" 'USER dev' 'ENV DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1' ;;
    tools) host_image tools "${2:?a tag}" ;;
    clients) host_image clients "${2:?a tag}" ;;
    sandbox) host_image sandbox "${2:?a tag}" 'USER user' 'WORKDIR /home/user' ;;
    rabbitmq) host_image rabbitmq "${2:?a tag}" 'USER rabbitmq' 'ENTRYPOINT ["entrypoint"]' ;;
    registry) host_image registry "${2:?a tag}" 'ENTRYPOINT ["entrypoint"]' ;;
    prometheus) host_image prometheus "${2:?a tag}" 'USER nobody' 'ENTRYPOINT ["entrypoint"]' ;;
    no-grafana) host_image no_grafana "${2:?a tag}" 'USER 472' 'ENTRYPOINT ["entrypoint"]' ;;
    # The official images set these variables too, except for GOCACHE.
    with-python | with-node | with-cmake) host_image "${1/-/_}" "${2:?a tag}" ;;
    with-rust) host_image with_rust "${2:?a tag}" 'ENV CARGO_HOME=/usr/local/cargo' ;;
    with-go) host_image with_go "${2:?a tag}" 'ENV GOPATH=/go GOTOOLCHAIN=local GOCACHE=/var/cache/go' ;;
    with-maven) host_image with_maven "${2:?a tag}" 'ENV JAVA_HOME=/usr/lib/java-home MAVEN_CONFIG=/root/.m2' ;;
    with-gradle) host_image with_gradle "${2:?a tag}" 'ENV JAVA_HOME=/usr/lib/java-home' 'VOLUME /home/gradle/.gradle' ;;
    git) host_image git "${2:?a tag}" ;;
    rust)
        debian_files
        rust_files "$work/root"
        cp "$debian_tar" "$work/rust.tar"
        tar -C "$work/root" --numeric-owner -rf "$work/rust.tar" ./usr/local
        import "$work/rust.tar" "${2:?a tag}" 'ENV PATH=/usr/local/bin:/usr/bin' 'ENV CARGO_HOME=/usr/local/cargo'
        ;;
    test) test_images ;;
    *) usage ;;
esac
