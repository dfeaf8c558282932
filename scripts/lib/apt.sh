# shellcheck shell=bash
# Debian's archive, by the mirror that this machine uses. Sourced after common.sh. Does not change /etc/apt or
# /var/lib/apt.

codename() { sed -n 's/^VERSION_CODENAME=//p' /etc/os-release; }

# Prints the URLs of Debian's archive from this machine's apt sources, in either file format. apt does not know an
# archive's origin before the first `apt-get update`, so third-party archives are told apart by their release and
# component names.
debian_archives() {
    # shellcheck disable=SC2016  # $(...) is apt's
    apt-get indextargets --format '$(REPO_URI) $(RELEASE) $(COMPONENT) $(ORIGIN)' 'Created-By: Packages' |
        awk -v release="$(codename)" '
            $2 == release && $3 == "main" && ($4 == "Debian" || $4 !~ /^[A-Za-z]/) { print $1 }' | sort -u
}

debian_mirror() { debian_archives | sed -n 1p; }

# private_apt DIR ARGUMENTS...: apt-get with its own sources, lists and cache in DIR.
private_apt() {
    local dir=$1
    shift
    apt-get -q -o Dir::Etc::sourcelist="$dir/sources.list" -o Dir::Etc::sourceparts=/dev/null \
        -o Dir::State="$dir/state" -o Dir::State::status=/var/lib/dpkg/status -o Dir::Cache="$dir/cache" \
        -o APT::Sandbox::User= "$@"
}

# unpack_programs SUITE DIR PACKAGE...: puts the programs of another Debian's packages into DIR, unless DIR exists.
unpack_programs() {
    local suite=$1 dir=$2 work=$2.$$ package
    shift 2
    if [ -d "$dir" ]; then return; fi
    say "downloading $* of Debian $suite into $dir"
    mkdir -p "$work"/{state/lists/partial,cache/archives/partial,programs}
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(debian_mirror) $suite main" >"$work/sources.list"
    (cd "$work" && private_apt "$work" update && private_apt "$work" download "${@/%//$suite}") >"$work/apt.log" 2>&1 ||
        { tail "$work/apt.log" >&2; rm -rf "$work"; die "cannot download $*"; }
    for package in "$work"/*.deb; do dpkg-deb --extract "$package" "$work/files"; done
    find "$work/files/usr" -name share -prune -o -type f -executable -exec mv -t "$work/programs" {} +
    # Another script may have been quicker.
    mv -T "$work/programs" "$dir" || [ -d "$dir" ]
    rm -rf "$work"
}

write_sources() {
    local keyring=/usr/share/keyrings/debian-archive-keyring.gpg archive signed=''
    [ ! -f "$keyring" ] || signed="[signed-by=$keyring] "
    for archive in $(debian_archives); do
        echo "deb-src $signed$archive $(codename) main"
    done >"$1"
    [ -s "$1" ] || die "found no Debian archive in this machine's apt configuration"
}

# debian_source PACKAGE: prints the path of the upstream tarball. Downloads it once.
debian_source() {
    local package=$1 dir=$cache/source/$1
    if ! compgen -G "$dir/*.orig.tar.*" >/dev/null; then
        mkdir -p "$dir/apt/state/lists/partial" "$dir/apt/cache/archives/partial"
        write_sources "$dir/apt/sources.list"
        say "downloading the source of $package from Debian into $dir"
        private_apt "$dir/apt" update >"$dir/apt.log" 2>&1 || { tail "$dir/apt.log" >&2; return 1; }
        (cd "$dir" && private_apt "$dir/apt" source --download-only "$package") >>"$dir/apt.log" 2>&1 ||
            { tail "$dir/apt.log" >&2; return 1; }
        rm -rf "$dir/apt"
    fi
    compgen -G "$dir/*.orig.tar.*[0-9a-z]" | grep -v '\.asc$' | sed -n 1p
}
