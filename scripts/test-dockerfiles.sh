#!/usr/bin/env bash
# Compares the images that Longshore finds in random Dockerfiles with those that several versions of BuildKit resolve.
# Needs Go, which downloads BuildKit.
#
#   SEED=n CASES=n test-dockerfiles.sh     by default a new seed, and 20,000 Dockerfiles
#   test-dockerfiles.sh renew              writes the cases that `make test` replays
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

# The versions in Engine 20.10 and 26.1, and a recent one.
declare -A versions=([0.8]=v0.8.3 [0.13]=v0.13.2 [newest]=v0.33.1)

# build_oracle NAME
build_oracle() {
    local dir=$cache/buildkit-${versions[$1]} api=new_api.go module
    [ "$1" != 0.8 ] || api=old_api.go
    mkdir -p "$dir"
    cp tests/dockerfiles/oracle/{main.go,"$api"} "$dir"
    cd "$dir"
    if [ ! -e go.sum ]; then
        rm -f go.mod
        go mod init oracle
        module=$(go mod download -json "github.com/moby/buildkit@${versions[$1]}" | sed -n 's/.*"GoMod": "\(.*\)",/\1/p')
        # Go ignores the `replace` directives of a dependency.
        sed -n '/^replace (/,/^)/p' "$module" >>go.mod
        go mod edit -require "github.com/moby/buildkit@${versions[$1]}"
    fi
    go build -mod=mod -o oracle .
}

ask() { "$cache/buildkit-${versions[$1]}/oracle" "$1"; }

case ${1:-} in
'') cases=$target/dockerfiles.jsonl ;;
renew) cases=$root/protocol/src/dockerfile/tests/buildkit.jsonl SEED=1 CASES=300 ;;
*) usage ;;
esac
have go || die "needs Go"
for name in "${!versions[@]}"; do (build_oracle "$name"); done
say "SEED=${SEED:=$RANDOM}"
mkdir -p "$target"
python3 tests/dockerfiles/generate.py "$SEED" "${CASES:-20000}" | ask 0.8 | ask 0.13 | ask newest >"$cases"
DOCKERFILE_CASES=$cases cargo test --locked --package longshore-protocol --lib dockerfile::tests::buildkit -- --nocapture
