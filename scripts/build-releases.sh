#!/usr/bin/env bash
# Builds the program of each earlier release from its commit, unless the cache of setup.sh has it as released/COMMIT.
# RELEASES=0.3.0,0.4.0 selects some.
#
#   build-releases.sh [--optimised]
#
#   --optimised   builds with the profile `dist`, as released/COMMIT.dist, for the benchmarks
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

dir=$target/released
programs=$cache/released

# build RELEASE COMMIT: all releases share a target directory, for the dependencies that they have in common.
build() {
    git cat-file -e "$2^{commit}" 2>/dev/null || die "needs commit $2: fetch the whole history first"
    say "building $1 ($2)"
    rm -rf "$dir/source"
    mkdir -p "$dir/source"
    # Give the files new timestamps, or cargo would reuse the crates that it compiled for another release.
    git archive "$2" | tar --extract --touch --directory "$dir/source"
    env -C "$dir/source" "CARGO_TARGET_DIR=$dir" CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
        cargo build --quiet --locked --profile "$profile" --package longshore </dev/null
    mkdir -p "$programs"
    cp "$dir/${profile/dev/debug}/longshore" "$programs/$2.part"
    mv "$programs/$2.part" "$programs/$2$suffix"
}

case $* in
    '') profile=dev suffix='' ;;
    --optimised) profile=dist suffix=.dist ;;
    *) usage ;;
esac
take_turn released
while read -r release commit; do
    if [[ ,${RELEASES:-$release}, == *,$release,* && ! -x $programs/$commit$suffix ]]; then build "$release" "$commit"; fi
done <tests/released/commits
