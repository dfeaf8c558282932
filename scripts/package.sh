#!/usr/bin/env bash
# Makes the release archive, the Debian package, the wheels and their checksums, in target/dist (docs/guides/install.md).
#
#   package.sh [BINARY [DIR]]     packs that program and compiles nothing; writes to DIR
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"

[[ $# -le 2 && ${1:-} != -* ]] || usage
binary=$(realpath -m "${1:-$target/dist/longshore}") dist=$(realpath -m "${2:-$target/dist}")
cd "$root"
"$root/scripts/setup.sh" package
[ $# -gt 0 ] || cargo build --profile dist --locked

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
[ "$("$binary" --version | cut -d+ -f1)" = "longshore $version" ] || die "$binary is not longshore $version"
name=longshore-$version-$(uname -m)-linux
# The same commit and binary give the same bytes.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/dist" "$dist"

install -D "$binary" "$work/$name/longshore"
cp -r README.md CHANGELOG.md LICENSE-* deploy/systemd "$work/$name"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$SOURCE_DATE_EPOCH" \
    -czf "$work/dist/$name.tar.gz" "$name"

# cargo-deb looks for the binary in a target directory.
install -D "$binary" "$work/target/release/longshore"
CARGO_TARGET_DIR=$work/target cargo deb --quiet --locked --package longshore --no-build --no-strip \
    --output "$work/dist/" >/dev/null

# The pure wheel is for systems that cannot run the program.
wheel() { env -C integrations/python "LONGSHORE_PROGRAM=$2" hatchling build --target wheel --directory "$1" >/dev/null; }
PATH=$cache/package/bin:$PATH
wheel "$work/dist" ''
wheel "$work/untagged" "$work/$name/longshore"
auditwheel repair --wheel-dir "$work/dist" "$work"/untagged/*.whl 2>"$work/log" || die "auditwheel: $(cat "$work/log")"

cd "$work/dist"
sha256sum longshore* >SHA256SUMS
for file in *; do
    mv "$file" "$dist"
    echo "$dist/$file"
done
