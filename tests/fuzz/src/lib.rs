//! Feeds arbitrary bytes to Longshore's parsers. A fuzz target panics if the code under test panics or violates an
//! invariant.
//!
//! `inputs/TARGET/` has the inputs that fuzzing starts from, and every input that has revealed a bug. `make test` runs
//! them all.

#![allow(clippy::unwrap_used, reason = "a panic is a finding")]

mod files;
mod language;
mod streams;

/// A fuzz target, which processes one input.
pub type Target = fn(&[u8]);

/// All fuzz targets, with their names.
pub const TARGETS: [(&str, Target); 11] = [
    ("pipeline", language::pipeline),
    ("expression", language::expression),
    ("compose", language::compose),
    ("rows", files::rows),
    ("archive", files::archive),
    ("report", files::report),
    ("frames", streams::frames),
    ("mask", streams::mask),
    ("proxy", streams::proxy),
    ("dns", streams::dns),
    ("docker", streams::docker),
];

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    #[test]
    fn every_kept_input_passes_its_target() {
        for (name, target) in super::TARGETS {
            let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("inputs").join(name)).unwrap();
            let files: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
            assert!(!files.is_empty(), "{name}");
            for file in files {
                println!("{}", file.display());
                target(&fs::read(file).unwrap());
            }
        }
    }
}
