#!/usr/bin/env bash
# A rustc wrapper that instruments the workspace's own crates to report coverage to libFuzzer. Dependencies are reused
# as they were compiled for the tests.
[[ " $* " == *' --crate-name longshore'* ]] || exec "$@"
flags=(-Cpasses=sancov-module)
for option in level=4 inline-8bit-counters pc-table trace-compares; do flags+=("-Cllvm-args=-sanitizer-coverage-$option"); done
# Do not optimise the large crates. That would take minutes, for code that no fuzz target reaches.
[[ $CARGO_PKG_NAME =~ -(coordinator|worker|core)$ ]] || flags+=(-Copt-level=1 -Cdebug-assertions=on)
exec "$@" "${flags[@]}"
