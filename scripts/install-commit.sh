#!/usr/bin/env bash
# Installs a commit of this checkout as docs/guides/install.md does with cargo, unless it is installed. Prints the
# program's path.
#
#   install-commit.sh COMMIT
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

[[ $# = 1 && $1 != -* ]] || usage
commit=$(git rev-parse --verify "$1^{commit}")
dir=$target/installed/$commit
mkdir -p "$target"
exec 8>"$target/installed.lock"
flock 8
if [ ! -x "$dir/bin/longshore" ]; then
    say "cargo install: a build of the profile dist"
    # Build in an empty directory. Cargo assumes that its git checkouts never change, and would reuse another commit's
    # build.
    rm -rf "$target/installed"
    cargo install --profile dist --locked --git "file://$root" --rev "$commit" --root "$dir" --target-dir "$dir/target" \
        longshore >&2
    rm -rf "$dir/target"
fi
echo "$dir/bin/longshore"
