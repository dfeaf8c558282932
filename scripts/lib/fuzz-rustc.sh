#!/usr/bin/env bash
# Stands before rustc for the workspace's own crates, and makes them report their coverage to libFuzzer. Their
# dependencies stay as the tests have compiled them.
[[ " $* " == *' --crate-name longshore'* ]] || exec "$@"
flags=(-Cpasses=sancov-module)
for option in level=4 inline-8bit-counters pc-table trace-compares; do flags+=("-Cllvm-args=-sanitizer-coverage-$option"); done
# The two large ones would take minutes, for code that no target reaches.
[[ $CARGO_PKG_NAME =~ -(coordinator|worker|core)$ ]] || flags+=(-Copt-level=1 -Cdebug-assertions=on)
exec "$@" "${flags[@]}"
