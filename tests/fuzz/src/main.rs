//! libFuzzer, for the target that `FUZZ_TARGET` names. `scripts/fuzz.sh` builds and runs it.

#![no_main]

use std::sync::LazyLock;

static TARGET: LazyLock<longshore_fuzz::Target> = LazyLock::new(|| {
    let wanted = std::env::var("FUZZ_TARGET").unwrap_or_default();
    longshore_fuzz::TARGETS.iter().find(|(name, _)| *name == wanted).expect("FUZZ_TARGET names a target").1
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| TARGET(bytes));
