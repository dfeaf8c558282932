#!/usr/bin/env bash
# Fuzzes what Longshore parses itself, as many targets at once as there are cores, and prints a table.
#
#   fuzz.sh [SECONDS] [TARGET,...]     600 seconds for each by default; the targets are the folders of tests/fuzz/inputs
#
# The corpus stays in target/fuzz for the next run. Add any input that reveals a bug to tests/fuzz/inputs.
set -euo pipefail
# shellcheck source=scripts/lib/common.sh
. "$(dirname "$0")/lib/common.sh"
cd "$root"

seconds=${1:-600}
if [ "${2:-}" ]; then IFS=, read -ra targets <<<"$2"; else mapfile -t targets < <(ls tests/fuzz/inputs); fi
work=$target/fuzz

"$root/scripts/setup.sh" fuzz
RUSTC_WORKSPACE_WRAPPER=$root/scripts/lib/fuzz-rustc.sh cargo build --locked --package longshore-fuzz --features engine
mkdir -p "$work"
install "$target/debug/longshore-fuzz" "$work/fuzzer"

for name in "${targets[@]}"; do
    [ -d "tests/fuzz/inputs/$name" ] || die "there is no target $name"
    rm -rf "$work/$name/found"
    mkdir -p "$work/$name"/{corpus,found}
    cp "tests/fuzz/inputs/$name"/* "$work/$name/corpus/"
done
if [ -d "$work/pipeline" ]; then
    for file in examples/*.yaml coordinator/pipeline/tests/pipeline/{errors,plans}/*.{yaml,json}; do
        cp "$file" "$work/pipeline/corpus/${file//\//-}"
    done
fi

# Do not fuzz as root, so that a bug in archive unpacking cannot act with root's permissions.
as=()
if [ "$(id -u)" = 0 ]; then
    chown -R nobody "$work"
    as=(setpriv --reuid nobody --regid nogroup --clear-groups)
fi
cd "$work"
# An input that takes 10 s or 2 GiB also counts as a bug.
# shellcheck disable=SC2016  # the inner shell expands them
printf '%s\n' "${targets[@]}" | xargs -P "$(nproc)" -n 1 "${as[@]}" sh -c 'FUZZ_TARGET=$2 ./fuzzer "$2/corpus" -max_len=8192 \
    -max_total_time="$1" -timeout=10 -rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix="$2/found/" >"$2/log" 2>&1 || true' \
    - "$seconds"

failed=0
printf '%-12s %12s %8s  %s\n' target executions edges result
for name in "${targets[@]}"; do
    result=$(find "$work/$name/found" -type f ! -name 'slow-unit-*')
    grep -q '^Done [0-9]* runs' "$name/log" || result="FAILED: ${result:-no input}; see $work/$name/log"
    [ -z "$result" ] || failed=1
    printf '%-12s %12s %8s  %s\n' "$name" "$(sed -n 's/^stat::number_of_executed_units: *//p' "$name/log")" \
        "$(grep -o 'cov: [0-9]*' "$name/log" | tail -n 1 | cut -d' ' -f2)" "${result:-no crash, no hang}"
done
exit "$failed"
