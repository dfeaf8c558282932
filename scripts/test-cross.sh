#!/usr/bin/env bash
# Checks that Longshore compiles for other systems (docs/guides/install.md): the client for macOS, and the whole program
# for Linux on arm64. Nothing of it is run. zig compiles the C code of the dependencies. Needs rustup.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
[ $# = 0 ] || usage
cd "$root"
scripts/setup.sh cross
PATH=$cache/cross/bin:$PATH

for triple in aarch64-apple-darwin aarch64-unknown-linux-gnu; do
    say "$triple"
    CARGO_TARGET_DIR=$target/cross cargo-zigbuild check --locked --package longshore --target "$triple"
done
