#!/usr/bin/env bash
# Installs what a profile needs and this machine lacks. Says what it installs first. Starts no service.
# The languages' toolchains must be there: CONTRIBUTING.md has their versions.
#
#   setup.sh demo    an engine, a broker, and what builds a base image
#   setup.sh test    what demo needs, an image registry, postgres, pgbouncer, cargo-nextest, and the tasks of human-eval
#   setup.sh chaos   what demo needs, and postgres
#   setup.sh fleet   what demo needs, an image registry, moto as an S3 server, and what examples/ci.yaml needs:
#                    postgres, crane and some Python packages
#   setup.sh seaweedfs
#                    an S3 server that checks signatures; prints its path. Needs weed in the PATH, or micromamba
#   setup.sh human-eval
#                    the PyPI package of that name and pandas, for the fleet's rows that run examples/batch
#   setup.sh bench   what web needs, an image registry, Gitea, SeaweedFS, perf, faketime, gVisor, a newer Docker Engine,
#                    and Python wheels and Django
#   setup.sh web     what demo needs, Chromium, nginx, cargo-nextest, Maven with Surefire, axe-core, and the Python
#                    packages of tests/web
#   setup.sh security
#                    what demo needs, gVisor, the tools that fetch packages, and the Python packages of tests/security
#   setup.sh init-packages
#                    what the long form of tests/init needs: a JDK, CMake and Gradle, and for its own index, package
#                    managers and real projects with their dependencies. Needs micromamba
#   setup.sh sandboxes
#                    what demo needs, what the image `base` is made of, and the Python packages of tests/sandboxes
#   setup.sh harnesses
#                    Inspect and Harbor with our providers, inspect-evals, Docker of Debian sid, and E2B's SDK for
#                    JavaScript
#   setup.sh interpreter, setup.sh oldest-sdk
#                    what sandboxes needs, and E2B's code interpreter or its oldest supported SDK
#   setup.sh python  the Python that runs tests/run
#   setup.sh forge   what demo needs, postgres, Chromium, Gitea, what GitHub has published, and the Python packages of
#                    tests/forge. Needs gitea in the PATH, or micromamba
#   setup.sh forge-long
#                    Vault, an image registry and htpasswd, for the long form of tests/forge. Needs vault in the PATH, or
#                    micromamba
#   setup.sh runners what forge needs, Gitea's runner, and the action of tests/runners
#   setup.sh github-runner
#                    GitHub's runner and the Docker of Debian sid, for the long form of tests/runners. Needs micromamba
#   setup.sh scores  what demo needs, git, and the Python packages of tests/scores
#   setup.sh data-libraries
#                    pandas, pyarrow, datasets, human-eval and a Jupyter kernel, for the long form of tests/scores
#   setup.sh hosts   what demo needs, git, openssl, mke2fs, faketime, strace, node, an image registry, and the Python
#                    packages of tests/hosts
#   setup.sh docker  what demo needs, an image registry, a newer Docker Engine, and the Python packages of tests/docker
#   setup.sh docker-clients
#                    Docker of Debian sid with compose and buildx, Testcontainers, harnesses, and the tests of Docker's
#                    SDK for Python, for the long form of tests/docker
#   setup.sh tls-clients
#                    a JDK, Maven, sudo and pip, for the long form of tests/hosts
#   setup.sh runner-image
#                    what demo needs, and the buildx of Debian sid
#   setup.sh cross   zig, and Rust's standard libraries for macOS and for Linux on arm64. Needs rustup
#   setup.sh mutants cargo-mutants and cargo-nextest
#   setup.sh fuzz    a C++ compiler for libFuzzer
#   setup.sh charts  what demo needs, helm, and the Python packages of tests/charts
#   setup.sh dashboards
#                    what demo needs, postgres, prometheus, and the Python packages of tests/dashboards
#   setup.sh cluster helm, the Python packages of tests/charts, openssl, etcd, kubectl, and Kubernetes' control plane
#   setup.sh kubelets
#                    what demo and cluster need, postgres, prometheus, moto, a Debian for the nodes, the kubelet, CoreDNS,
#                    Helm 4, and the program of 0.4.0. Needs micromamba
#   setup.sh compose what demo needs, an image registry, postgres, prometheus, and Docker's plugins compose and buildx
#   setup.sh kernel  what demo needs, qemu, mke2fs, and the virtual machine's disk
#   setup.sh platforms
#                    what demo needs, and Debian trixie and sid with their Docker and RabbitMQ
#   setup.sh released
#                    the programs of earlier releases, which it builds
#   setup.sh package cargo-deb, and the Python packages that build wheels
#   setup.sh packages
#                    what package and demo need, and systemd-analyze
#   setup.sh clippy  rustfmt, clippy, and the Debian packages of lint
#   setup.sh lint    what clippy needs, cargo-deny, Biome, Ruff, and mypy with what our providers import
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
# shellcheck source=scripts/lib/apt.sh
. "$(dirname "$0")/lib/apt.sh"

cargo_deny_version=0.20.2
cargo_deny_built_version=0.19.0 # of conda-forge
nextest_version=0.9.132
cargo_deb_version=3.8.0
cargo_mutants_version=27.1.0
axe_version=4.14.2
biome_version=2.6.13
ruff_version=0.17.8
moto_version=5.2.7
seaweedfs_version=4.18
crane_version=0.21.6
pg8000_version=1.31.8 # as in examples/ci.yaml
human_eval_version=1.0.3 # as in examples/batch/fetch.py
docker_sdk_tests_version=7.0.0
gitea_version=1.25.5
vault_version=2.0.1
gradle_version=8.11.1
gitea_runner_version=v1.0.9-0.20260731160927-34bfa1915022
github_runner_version=2.324
kubernetes_version=1.34.3
etcd_version=3.4.16
helm_version=3.19.0
newest_helm_version=4.2

# ---- what is missing -------------------------------------------------------------

# Each line has a command that succeeds if the tool is there, and its package. For the engine this is `dockerd`: many
# machines have only the client.
needs() {
    cat <<'END'
have dockerd        | docker.io
docker_cli --version| docker-cli
have containerd     | containerd
have rabbitmq-server| rabbitmq-server
have iptables       | iptables
have ip             | iproute2
have nsenter        | util-linux
have debootstrap    | debootstrap
static_busybox      | busybox-static
have gcc            | gcc libc6-dev
have make           | make
have xz             | xz-utils
have bzip2          | bzip2
have curl           | curl
END
    if [[ $1 =~ ^(test|chaos|fleet|security|forge|kubelets|dashboards|compose)$ ]]; then echo 'have_postgres       | postgresql'; fi
    if [[ $1 =~ ^(test|fleet|bench|sandboxes|hosts|docker|compose)$ ]]; then echo 'have docker-registry| docker-registry'; fi
    if [[ $1 =~ ^(test|chaos|fleet|bench|web|security|sandboxes|forge|scores|hosts|docker|charts|dashboards)$ ]]; then echo 'python_venv         | python3-venv'; fi
    if [[ $1 =~ ^(bench|web|forge)$ ]]; then echo 'have chromium       | chromium fonts-dejavu-core'; fi
    if [[ $1 =~ ^(bench|web)$ ]]; then echo 'have nginx          | nginx'; fi
    if [[ $1 =~ ^(test|bench|web|security|forge|hosts|docker|charts)$ ]]; then echo 'have openssl        | openssl'; fi
    if [[ $1 =~ ^(test|chaos|bench|web|security|sandboxes|forge|scores|hosts|kubelets)$ ]]; then echo 'have git            | git'; fi
    if [[ $1 =~ ^(kubelets|dashboards|compose)$ ]]; then echo 'have prometheus     | prometheus'; fi
    if [ "$1" = kubelets ]; then echo 'have sqlite3        | sqlite3'; fi
    if [ "$1" = forge ]; then echo 'have git-lfs        | git-lfs'; fi
    if [[ $1 =~ ^(security|forge|compose|kubelets)$ ]]; then echo 'have ssh            | openssh-client'; fi
    if [ "$1" = hosts ]; then printf '%s\n' 'have faketime | faketime' 'have node | nodejs' 'have strace | strace'; fi
    if [ "$1" = packages ]; then echo 'have systemd-analyze| systemd'; fi
    if [ "$1" = web ]; then printf '%s\n' 'have mvn | maven' 'have javac | default-jdk-headless'; fi
    if [ "$1" = kernel ]; then printf '%s\n' 'have qemu-system-x86_64 | qemu-system-x86' 'have mke2fs | e2fsprogs'; fi
    if [ "$1" = test ]; then printf '%s\n' 'have pgbouncer | pgbouncer' 'have zsh | zsh' 'have fish | fish'; fi
    if [[ $1 =~ ^(chaos|bench|sandboxes|docker)$ ]]; then echo 'have pgrep          | procps'; fi
    if [[ $1 =~ ^(security|hosts|kubelets)$ ]]; then echo 'have mke2fs         | e2fsprogs'; fi
    if [[ $1 =~ ^(test|bench|security|sandboxes)$ ]]; then echo 'have runsc          | runsc'; fi
    if [[ $1 =~ ^(bench|web|security|forge)$ ]]; then echo 'have npm            | npm'; fi
    if [[ $1 =~ ^(chaos|bench|web|security|sandboxes|scores)$ ]]; then cat <<'END'
have sudo           | sudo
ls /usr/share/python-wheels/pip-* | python3-venv
END
    fi
    if [ "$1" = security ]; then cat <<'END'
ls /usr/share/maven | maven
have dropbearkey    | dropbear-bin
have wget           | wget
have dig            | bind9-dnsutils
ls /usr/lib/python3/dist-packages/aiohttp | python3-aiohttp
END
    fi
    if [ "$1" = bench ]; then cat <<'END'
have perf           | linux-perf
have faketime       | faketime
have xargs          | findutils
END
    fi
}

lint_needs() {
    cat <<'END'
have shellcheck     | shellcheck
have patch          | patch
have npm            | npm
python_venv         | python3-venv
have gcc            | gcc libc6-dev
END
}

# Without python3-venv, Debian's Python has the module venv but cannot install pip into an environment.
python_venv() { have python3 && python3 -c 'import ensurepip, venv'; }

have_postgres() { have postgres || ls /usr/lib/postgresql/*/bin/postgres; }

static_busybox() { have busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1; }

missing_packages() {
    local check packages
    while IFS='|' read -r check packages; do
        $check >/dev/null 2>&1 || printf '%s\n' "$packages"
    done | xargs
}

# ---- Debian packages --------------------------------------------------------------

# Runs a command while Debian starts no service that it installs. A second engine or broker would use the addresses of
# the machine's own.
without_services() {
    local policy=/usr/sbin/policy-rc.d rc=0
    if [ -e "$policy" ]; then "$@"; return; fi
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
    as_root chmod 755 "$policy"
    "$@" || rc=$?
    as_root rm -f "$policy"
    return "$rc"
}

# Waits if the machine is installing something else, as many do after a start.
apt_get() {
    as_root env DEBIAN_FRONTEND=noninteractive LC_ALL=C \
        apt-get -q -o Dpkg::Use-Pty=0 -o DPkg::Lock::Timeout=300 "$@" </dev/null
}

# By default, apt succeeds even if it cannot download a package list, so an option turns that into an error. apt has no
# option to wait for the lock on the lists.
update_lists() {
    local until=$((SECONDS + 300)) tries=3 output
    until output=$(apt_get -o APT::Update::Error-Mode=any update 2>&1 >/dev/null); do
        [[ $output == *'Could not get lock'* ]] || tries=$((tries - 1))
        if [ "$tries" = 0 ] || [ "$SECONDS" -ge "$until" ]; then
            printf '%s\n' "$output" >&2
            say "could not get all of Debian's package lists; continues with the old ones"
            return
        fi
        sleep 5
    done
}

# Prints the packages that this Debian has. Before Debian 13, docker-cli is part of docker.io.
available() {
    local package
    for package; do
        if apt-cache show "$package" >/dev/null 2>&1; then echo "$package"
        elif [ "$package" != docker-cli ]; then die "Debian has no package $package here"
        fi
    done
}

# Runs in a subshell, so that it can take a separate lock for apt, which all profiles share.
install_packages() (
    epmd_before=''
    [ $# -gt 0 ] || exit 0
    take_turn apt
    trap end_turn EXIT
    say "installing from Debian: $* (with dependencies, without starting services)"
    update_lists
    packages=$(available "$@")
    if have epmd; then epmd_before=1; fi
    # shellcheck disable=SC2086  # a list of package names
    without_services apt_get install -y --no-install-recommends $packages >/dev/null
    # The installation of rabbitmq-server starts Erlang's port mapper. It does not stop while a node is registered.
    if [ -z "$epmd_before" ] && have epmd; then epmd -kill >/dev/null 2>&1 || true; fi
)

# ---- tools that Debian lacks ---------------------------------------------------------

# from_conda PACKAGE VERSION PROGRAM: takes conda-forge's build where there is micromamba, which saves minutes.
from_conda() (
    have micromamba || return 1
    take_turn conda
    say "installing $1 $2 from conda-forge into $cache/$1"
    micromamba create --quiet --yes --prefix "$cache/$1" --channel conda-forge "$1=$2" >/dev/null || return 1
    mkdir -p "$cache/bin"
    ln -sf "$cache/$1/bin/$3" "$cache/bin/$3"
)

# from_crates CRATE VERSION FLAGS...
from_crates() {
    say "building $1 $2 into $cache/bin (some minutes)"
    cargo install --quiet --locked --root "$cache" --target-dir "$cache/$1-target" "$1" --version "$2" "${@:3}"
    rm -rf "${cache:?}/$1-target"
}

install_cargo_deny() {
    have cargo-deny || from_conda cargo-deny "$cargo_deny_built_version" cargo-deny ||
        from_crates cargo-deny "$cargo_deny_version"
}

# nextest is built without optimisation, because it only starts processes.
install_nextest() {
    have cargo-nextest || from_conda cargo-nextest "$nextest_version" cargo-nextest ||
        from_crates cargo-nextest "$nextest_version" --debug
}

# cargo-deb only packs a few files, so it is built without optimisation, and uses the xz program instead of a library.
install_cargo_deb() {
    # shellcheck disable=SC2046  # a list of package names
    install_packages $(printf '%s\n' 'have dpkg-shlibdeps | dpkg-dev' 'have xz | xz-utils' | missing_packages)
    have cargo-deb || from_crates cargo-deb "$cargo_deb_version" --debug --no-default-features
}

# Installs the plugins from Debian sid, because they will talk to sid's Docker Engine. Their only dependency there is
# the C library.
install_docker_plugins() { unpack_programs sid "$cache/docker-plugins" docker-compose docker-buildx; }

install_docker_of_sid() {
    unpack_programs sid "$cache/docker-sid" docker.io docker-cli containerd
    install_docker_plugins
}

install_rust_components() {
    local component
    for component in rustfmt clippy; do
        if cargo "${component/rustfmt/fmt}" --version >/dev/null 2>&1; then continue; fi
        have rustup || die "cargo lacks $component, and there is no rustup to add it"
        say "adding the Rust component $component"
        rustup component add "$component"
    done
}

# See docs/internals/decisions/dependencies.md for how helm is obtained.
install_helm() {
    if have helm || [ -x "$cache/bin/helm" ]; then return; fi
    if from_conda kubernetes-helm "$helm_version" helm; then return; fi
    have go || die "needs Go, to build helm"
    say "building helm $helm_version into $cache/bin (some minutes)"
    GOBIN=$cache/bin GOFLAGS=-trimpath go install "helm.sh/helm/v3/cmd/helm@v$helm_version"
}

# Debian has no Kubernetes API server, and `go install` cannot build one.
install_kubernetes() {
    local dir=$cache/kubernetes programs=(etcd kube-apiserver kube-controller-manager kubectl)
    if PATH=$dir/bin:$PATH hash "${programs[@]}" 2>/dev/null; then return; fi
    have micromamba || die "needs ${programs[*]} in the PATH (https://kubernetes.io/releases/download/, and" \
        "Debian's etcd-server), or micromamba, to install them from conda-forge"
    say "installing Kubernetes $kubernetes_version and etcd $etcd_version from conda-forge into $dir"
    micromamba create --quiet --yes --prefix "$dir" --override-channels --channel conda-forge \
        kubernetes-{server,client}="$kubernetes_version" "etcd=$etcd_version" >/dev/null
}

install_kubelet() {
    local dir=$cache/kubelet
    if [ -x "$dir/bin/kubelet" ]; then return; fi
    have micromamba || die "needs micromamba, to install the kubelet, CoreDNS and Helm from conda-forge"
    say "installing the kubelet $kubernetes_version, CoreDNS and Helm $newest_helm_version from conda-forge into $dir"
    micromamba create --quiet --yes --prefix "$dir" --override-channels --channel conda-forge \
        kubernetes-{node,client}="$kubernetes_version" coredns "kubernetes-helm=$newest_helm_version" >/dev/null
}

# Debian does not package Gitea, and `go install` would build it without its web pages.
install_gitea() (
    take_turn gitea
    have gitea || [ -x "$cache/bin/gitea" ] || from_conda gitea "$gitea_version" gitea ||
        die "needs gitea in the PATH (https://about.gitea.com/products/gitea/), or micromamba, to install it from conda-forge"
)

# Unlike moto, SeaweedFS checks signatures. Debian does not package it.
install_seaweedfs() (
    take_turn weed
    have weed || from_conda seaweedfs "$seaweedfs_version" weed ||
        die "needs SeaweedFS's weed in the PATH (https://github.com/seaweedfs/seaweedfs), or micromamba, to install it from conda-forge"
)

install_vault() {
    have vault || from_conda vault "$vault_version" vault ||
        die "needs vault in the PATH (https://developer.hashicorp.com/vault/install), or micromamba, to install it from conda-forge"
}

install_gitea_runner() {
    local dir=$cache/gitea-runner-$gitea_runner_version
    if [ "$cache/bin/gitea-runner" -ef "$dir/runner" ]; then return; fi
    say "building Gitea's runner into $dir (some minutes)"
    # The runner mostly waits, so it needs no optimisation.
    GOBIN=$dir CGO_ENABLED=0 go install -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' "gitea.com/gitea/runner@$gitea_runner_version"
    mkdir -p "$cache/bin"
    ln -sf "$dir/runner" "$cache/bin/gitea-runner"
}

# Packs conda-forge's build as GitHub packs its own, with a link to the image's Node.
install_github_runner() {
    local dir=$cache/github-runner
    if [ -f "$dir.tar.gz" ]; then return; fi
    have micromamba || die "needs micromamba, to install GitHub's runner from conda-forge"
    say "installing actions-runner $github_runner_version from conda-forge into $dir"
    micromamba create --quiet --yes --no-deps --prefix "$dir" --channel conda-forge "actions-runner=$github_runner_version" >/dev/null
    mkdir -p "$dir/lib/actions-runner/externals/node20/bin"
    ln -sf /usr/bin/node "$dir/lib/actions-runner/externals/node20/bin/node"
    tar -C "$dir/lib/actions-runner" -c . | gzip -1 >"$dir.new"
    mv "$dir.new" "$dir.tar.gz"
}

bundle_action() {
    local dir=$cache/action source=$root/tests/runners/action.cjs
    if cmp -s "$source" "$dir/wanted"; then return; fi
    say "bundling $source with @actions/* from npm into $dir"
    npm install --silent --no-audit --no-fund --prefix "$dir" @actions/{core@1.11.1,cache@4.0.3,artifact@1.1.2} esbuild@0.28.2
    NODE_PATH=$dir/node_modules "$dir/node_modules/.bin/esbuild" "$source" --bundle --platform=node --log-level=error --outfile="$dir/index.js"
    cp "$source" "$dir/wanted"
}

# Downloads GitHub's API description and its example webhook deliveries. Each package also contains 400 MB for other
# versions.
download_github() {
    local dir=$cache/github
    if [ -d "$dir" ]; then return; fi
    say "downloading @octokit/openapi and @octokit/webhooks-examples from npm into $dir"
    mkdir -p "$dir.new"
    npm pack --silent --pack-destination "$dir.new" @octokit/openapi@24.0.0 @octokit/webhooks-examples@7.6.1 >/dev/null
    tar -xzOf "$dir.new"/octokit-openapi-*.tgz package/generated/api.github.com.json >"$dir.new/api.github.com.json"
    tar -xzOf "$dir.new"/octokit-webhooks-*.tgz package/api.github.com/index.json >"$dir.new/examples.json"
    rm "$dir.new"/*.tgz
    mv "$dir.new" "$dir"
}

# tests/harness/browser.py checks each pictured page with it.
install_axe() (
    take_turn axe
    dir=$cache/axe
    if grep -qs "\"version\": \"$axe_version\"" "$dir/node_modules/axe-core/package.json"; then return; fi
    say "installing axe-core $axe_version from npm into $dir"
    npm install --silent --no-audit --no-fund --prefix "$dir" "axe-core@$axe_version"
)

# Maven fetches a part of Surefire only when it runs tests.
download_surefire() {
    local dir=$cache/surefire project=$root/tests/web/reports/surefire
    if cmp -s "$project/pom.xml" "$dir/wanted"; then return; fi
    say "downloading Surefire and JUnit from Maven Central into $dir"
    mkdir -p "$dir"
    cp -r "$project/." "$dir"
    mvn --batch-mode --file "$dir/pom.xml" "-Dmaven.repo.local=$dir/repository" test >"$dir/log" 2>&1 ||
        die "Maven has failed; see $dir/log"
    cp "$project/pom.xml" "$dir/wanted"
}

install_crane() {
    if have crane || from_conda crane "$crane_version" crane; then return; fi
    have go || die "needs Go, to build crane"
    say "building crane $crane_version into $cache/bin (a minute)"
    GOBIN=$cache/bin GOFLAGS=-trimpath CGO_ENABLED=0 \
        go install "github.com/google/go-containerregistry/cmd/crane@v$crane_version"
}

# Not moto[server], which brings the dependencies of every other AWS service.
install_moto() {
    local venv=$cache/moto-$moto_version
    if [ "$cache/bin/moto_server" -ef "$venv/bin/moto_server" ]; then return; fi
    say "installing moto $moto_version from PyPI into $venv"
    python3 -m venv --clear "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile "moto[s3]==$moto_version" flask flask-cors
    mkdir -p "$cache/bin"
    ln -sf "$venv/bin/moto_server" "$cache/bin/moto_server"
}

# The fleet's tests have no network. They serve these files to examples/ci.yaml as a package index.
download_ci_packages() {
    local dir=$cache/ci-packages
    local -a pip=("$cache/moto-$moto_version/bin/pip" download --quiet --disable-pip-version-check --dest "$dir.new")
    if [ -f "$dir/pg8000-$pg8000_version.tar.gz" ]; then return; fi
    say "downloading pg8000 $pg8000_version from PyPI into $dir, with what builds and tests it"
    "${pip[@]}" --no-binary pg8000 "pg8000==$pg8000_version" hatchling versioningit 'pytest<9' pytest-mock pytz
    rm -rf "$dir"
    mv "$dir.new" "$dir"
}

# The steps of tests/init have no Internet. Their Python is Debian's, so the wheels are for that version.
download_init_packages() {
    local dir=$cache/init-packages
    local -a wheels=(pytest==9.2.0 setuptools==80.9.0 pip==25.2 uv==0.9.5 poetry==2.2.1 tox==4.30.3 wheel==0.45.1)
    wheels+=(colorama==0.4.6) # uv also locks what pytest needs on Windows
    local -a tarballs=(pnpm@10.18.3 yarn@1.22.22 @yarnpkg/cli-dist@4.10.3)
    if [ "$(cat "$dir/wanted" 2>/dev/null)" = "${wheels[*]} ${tarballs[*]}" ]; then return; fi
    say "downloading ${wheels[*]} from PyPI and ${tarballs[*]} from npm into $dir"
    rm -rf "$dir"
    # With --python-version, pip would leave out what only that version needs.
    "$cache/security/bin/pip" --python /usr/bin/python3 download --quiet --disable-pip-version-check --dest "$dir" \
        --only-binary :all: "${wheels[@]}"
    npm pack --silent --pack-destination "$dir" "${tarballs[@]}" >/dev/null
    echo "${wheels[*]} ${tarballs[*]}" >"$dir/wanted"
}

# Debian's Gradle is too old for today's builds.
install_gradle() {
    if [ -d "$cache/gradle/share/gradle-$gradle_version" ]; then return; fi
    have micromamba || die "needs micromamba, to install Gradle from conda-forge"
    say "installing Gradle $gradle_version from conda-forge into $cache/gradle"
    micromamba create --quiet --yes --no-deps --prefix "$cache/gradle" --channel conda-forge "gradle=$gradle_version" >/dev/null
}

# Downloads what the benchmark's steps unpack and test (tests/bench/packages.rs). Django needs the last two wheels. The
# others are never imported, so every machine takes them for the same version of Python.
download_bench_packages() {
    local dir=$cache/bench-packages django=django==6.1.4
    local more=duckdb==1.3.2 # brings the row `actions` to 300 MB
    local -a wheels=(numpy==2.2.6 scipy==1.15.3 pandas==2.2.3 sympy==1.14.0 asgiref==3.14.1 sqlparse==0.6.1)
    local -a pip=("$cache/web/bin/pip" download --quiet --disable-pip-version-check --no-deps)
    if [ "$(cat "$dir/wanted" 2>/dev/null)" = "$django ${wheels[*]} $more" ]; then return; fi
    say "downloading $django ${wheels[*]} from PyPI into $dir"
    rm -rf "$dir"
    "${pip[@]}" --dest "$dir/wheels" --only-binary :all: --python-version 3.11 "${wheels[@]}"
    "${pip[@]}" --dest "$dir/more" --only-binary :all: --python-version 3.11 "$more"
    "${pip[@]}" --dest "$dir" --no-binary django "$django"
    mv "$dir"/django-*.tar.gz "$dir/django.tar.gz"
    echo "$django ${wheels[*]} $more" >"$dir/wanted"
}

# install_human_eval [all]: tests read the tasks from the wheel. With `all`, the package and pandas are installed too:
# the fleet tests compare their results with the package's estimate of pass@k.
install_human_eval() (
    local venv=$cache/human-eval package=human-eval==$human_eval_version
    local -a quiet=(--quiet --disable-pip-version-check)
    # Two profiles install this, so it has its own lock. The function runs in a subshell, so that the profile's lock
    # stays held.
    take_turn human-eval
    if [ ! -f "$venv/human-eval.whl" ]; then
        say "downloading $package from PyPI into $venv"
        python3 -m venv --clear "$venv"
        "$venv/bin/pip" download "${quiet[@]}" --no-deps --dest "$venv" "$package"
        mv "$venv"/human_eval-*.whl "$venv/human-eval.whl"
    fi
    if [ "${1:-}" ] && ! "$venv/bin/python" -c 'import human_eval, pandas' 2>/dev/null; then
        say "installing $package and pandas from PyPI into $venv"
        "$venv/bin/pip" install "${quiet[@]}" --no-compile "$package" pandas
    fi
)

# install_python_packages GROUP: a dependency group of tests/pyproject.toml.
install_python_packages() (
    take_turn "python-$1"
    python3 -B "$root/tests/harness/environments.py" "$1"
)

# What the demo would download, for a guest that has no network.
download_demo() {
    "$root/scripts/base-image.sh" debian-cc-files
    debian_source zlib >/dev/null
}

# Keeps only the tests of that source package. Later versions of Docker's SDK leave them out.
download_sdk_tests() {
    local name=docker-$docker_sdk_tests_version dir=$cache/docker-sdk
    if [ -d "$dir/tests" ]; then return; fi
    say "downloading the source of $name from PyPI into $dir"
    "$dir/bin/pip" download --quiet --disable-pip-version-check --no-deps --no-binary docker --dest "$dir" "${name/-/==}"
    tar -C "$dir" -xzf "$dir/$name.tar.gz" "$name/tests"
    mv "$dir/$name/tests" "$dir/tests"
}

# install_python_sources GROUP: unpacks packages that are only read, without their dependencies.
install_python_sources() {
    local dir=$cache/$1-sources wanted
    wanted=$(python3 -B "$root/tests/harness/environments.py" --list "$1")
    if [ "$(cat "$dir/wanted" 2>/dev/null)" = "$wanted" ]; then return; fi
    say "unpacking $wanted from PyPI into $dir"
    rm -rf "$dir"
    "$cache/sandboxes-inspect/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps \
        --only-binary :all: --ignore-requires-python --target "$dir" --requirement <(echo "$wanted")
    echo "$wanted" >"$dir/wanted"
}

# install_integration PACKAGE VARIANT: installs integrations/PACKAGE into an environment of tests/sandboxes.
install_integration() {
    "$cache/sandboxes-$2/bin/pip" install --quiet --disable-pip-version-check --no-deps --force-reinstall \
        "$root/integrations/$1"
}

install_javascript_sdk() {
    local dir=$cache/sandboxes-javascript version=2.68.0
    if grep -qs "\"version\": \"$version\"" "$dir/node_modules/e2b/package.json"; then return; fi
    say "installing e2b $version from npm into $dir"
    npm install --silent --no-audit --no-fund --prefix "$dir" "e2b@$version"
}

# These linters check the web UI's JavaScript and the Python tests.
install_web_linters() {
    local dir=$cache/linters-$biome_version-$ruff_version
    if [ "$cache/bin/ruff" -ef "$dir/bin/ruff" ]; then return; fi
    say "installing Biome $biome_version from npm and Ruff $ruff_version from PyPI into $dir"
    python3 -m venv --clear "$dir"
    npm install --silent --no-audit --no-fund --prefix "$dir" "@biomejs/biome@$biome_version"
    "$dir/bin/pip" install --quiet --disable-pip-version-check "ruff==$ruff_version"
    mkdir -p "$cache/bin"
    ln -sf "$dir/node_modules/.bin/biome" "$dir/bin/ruff" "$cache/bin"
}

# ---- command line -------------------------------------------------------------------

have cargo || die "needs cargo: install Rust first"
have apt-get || die "needs Debian: it installs with apt-get"
take_turn "setup-${1:-}"
# A daemon that a package starts may have inherited the lock.
trap end_turn EXIT
case ${1:-} in
    demo | test | bench | chaos | fleet | web | security | sandboxes | forge | scores | hosts | docker | charts | dashboards | compose | packages | kernel | platforms)
        # shellcheck disable=SC2046  # a list of package names
        install_packages $(needs "$1" | missing_packages)
        if [ "$1" = test ]; then install_nextest; install_human_eval; fi
        if [ "$1" = charts ]; then install_helm; fi
        if [ "$1" = fleet ]; then install_moto; install_crane; download_ci_packages; fi
        if [[ $1 =~ ^(bench|web)$ ]]; then install_python_packages web; fi
        if [ "$1" = bench ]; then download_bench_packages; install_seaweedfs; fi
        if [[ $1 =~ ^(bench|docker)$ ]]; then "$root/scripts/newer-dockerd.sh" >/dev/null; fi
        if [ "$1" = web ]; then install_nextest; download_surefire; fi
        if [[ $1 =~ ^(security|forge|scores|docker|charts|dashboards)$ ]]; then install_python_packages "$1"; fi
        if [[ $1 =~ ^(hosts|compose|packages|kernel|platforms)$ ]]; then install_python_packages harness; fi
        if [[ $1 =~ ^(bench|forge)$ ]]; then install_gitea; fi
        if [ "$1" = forge ]; then download_github; fi
        if [[ $1 =~ ^(web|forge)$ ]]; then install_axe; fi
        if [ "$1" = security ]; then install_human_eval; fi
        if [ "$1" = sandboxes ]; then install_python_packages sandboxes; fi
        if [ "$1" = compose ]; then install_docker_plugins; fi
        if [ "$1" = packages ]; then "$root/scripts/setup.sh" package; fi
        if [[ $1 =~ ^(packages|platforms)$ ]]; then download_demo; "$root/scripts/debian-root.sh" trixie true; fi
        if [[ $1 =~ ^(compose|platforms)$ ]]; then "$root/scripts/debian-root.sh" sid true; fi
        if [ "$1" = platforms ]; then "$root/scripts/newer-dockerd.sh" 29 >/dev/null; fi
        if [ "$1" = kernel ]; then "$root/scripts/guest-disk.sh"; fi
        ;;
    harnesses)
        install_python_packages sandboxes-harbor
        install_javascript_sdk
        install_python_packages sandboxes-inspect
        install_python_sources inspect-evals
        install_integration inspect inspect
        install_integration python harbor
        install_docker_of_sid
        ;;
    seaweedfs) install_seaweedfs; command -v weed ;;
    forge-long)
        # shellcheck disable=SC2046
        install_packages $(printf '%s\n' 'have docker-registry | docker-registry' 'have htpasswd | apache2-utils' | missing_packages)
        install_vault
        ;;
    interpreter) "$root/scripts/setup.sh" sandboxes; install_python_packages sandboxes-interpreter ;;
    oldest-sdk) "$root/scripts/setup.sh" sandboxes; install_python_packages sandboxes-oldest ;;
    python)
        python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' || die "needs Python 3.15 or newer as python3"
        # shellcheck disable=SC2046
        install_packages $(echo 'python_venv | python3-venv' | missing_packages)
        ;;
    cluster)
        install_kubernetes
        # shellcheck disable=SC2046
        install_packages $(printf '%s\n' 'python_venv | python3-venv' 'have openssl | openssl' | missing_packages)
        install_helm
        install_python_packages charts
        ;;
    kubelets)
        grep -qw cgroup <(cut -d' ' -f3 /proc/mounts) ||
            die "the suite kubelets needs cgroup v1: boot with systemd.unified_cgroup_hierarchy=0"
        "$root/scripts/setup.sh" cluster
        # shellcheck disable=SC2046
        install_packages $(needs kubelets | missing_packages)
        install_moto
        install_kubelet
        "$root/scripts/debian-root.sh" node true
        # Either build of that release will do.
        compgen -G "$cache/released/$(awk '$1 == "0.4.0" { print $2 }' "$root/tests/released/commits")*" >/dev/null ||
            RELEASES=0.4.0 "$root/scripts/build-releases.sh"
        ;;
    runners)
        "$root/scripts/setup.sh" forge
        # shellcheck disable=SC2046
        install_packages $(printf '%s\n' 'have sudo | sudo' 'have zstd | zstd' 'have docker-registry | docker-registry' | missing_packages)
        install_gitea_runner
        bundle_action
        ;;
    github-runner) install_github_runner; install_docker_of_sid ;;
    docker-clients)
        install_docker_of_sid
        install_python_packages docker-clients
        install_python_packages docker-harnesses
        install_python_packages docker-rex
        install_python_packages docker-autogen
        install_python_packages docker-sdk
        download_sdk_tests
        ;;
    tls-clients)
        # shellcheck disable=SC2046
        install_packages $(printf '%s\n' 'have javac | default-jdk-headless' 'ls /usr/share/maven | maven' 'have sudo | sudo' \
            'ls /usr/share/python-wheels/pip-* | python3-venv' | missing_packages)
        ;;
    fuzz)
        # shellcheck disable=SC2046
        install_packages $(echo 'have g++ | g++' | missing_packages)
        ;;
    init-packages)
        # shellcheck disable=SC2046
        install_packages $(printf '%s\n' 'ls /usr/bin/javac | default-jdk-headless' 'ls /usr/bin/cmake | cmake' \
            'ls /usr/include/python3*/Python.h | python3-dev' | missing_packages)
        install_gradle
        download_init_packages
        "$cache/security/bin/python" -B "$root/tests/init/download.py" "$cache/init-projects" "$(debian_mirror)"
        ;;
    runner-image) "$root/scripts/setup.sh" demo; install_docker_plugins ;;
    cross)
        rustup --quiet target add aarch64-apple-darwin aarch64-unknown-linux-gnu
        "$root/scripts/setup.sh" python
        install_python_packages cross
        ;;
    released) "$root/scripts/build-releases.sh" ;;
    human-eval) install_human_eval all ;;
    data-libraries) install_python_packages scores-libraries ;;
    package) install_cargo_deb; "$root/scripts/setup.sh" python; install_python_packages package ;;
    mutants) install_nextest; have cargo-mutants || from_crates cargo-mutants "$cargo_mutants_version" --debug ;;
    clippy)
        # shellcheck disable=SC2046
        install_packages $(lint_needs | missing_packages)
        install_rust_components
        ;;
    lint)
        "$root/scripts/setup.sh" clippy
        install_cargo_deny
        install_web_linters
        install_python_packages sandboxes-inspect
        install_python_sources sandboxes-harbor
        ;;
    *) usage ;;
esac
