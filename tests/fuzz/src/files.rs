//! Data files, test reports and archives.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Component;
use std::sync::LazyLock;

use longshore_inputs::sources::{Archive, Directory, Sources};
use longshore_pipeline::{Pipeline, RowLine, parse};
use longshore_protocol::dockerfile::Dockerfile;
use longshore_protocol::features::TestCase;
use longshore_supervisor::injection::each_entry;

const NAMES: [&str; 5] = ["rows.csv", "rows.tsv", "rows.jsonl", "rows.json", "rows"];

/// The size limit for archives. A higher limit would only slow fuzzing down.
const ARCHIVE_BYTES_MAX: u64 = 1 << 20;

/// Two pipelines for each data file name: one without a `key`, and one with.
static PIPELINES: LazyLock<Vec<(&str, Pipeline)>> = LazyLock::new(|| {
    let of = |name, key| {
        let text = format!("{{name: p, steps: [{{name: a, image: i, run: x, for_each: {{file: {name}{key}}}}}]}}");
        (name, parse("p.yaml", &text).unwrap())
    };
    NAMES.into_iter().flat_map(|name| [of(name, ""), of(name, ", key: id")]).collect()
});

/// Fuzzes data files. The first byte selects the file name. The file must either be rejected, or yield as many rows as
/// were reported, each of them valid JSON.
pub(crate) fn rows(bytes: &[u8]) {
    let Some((choice, file)) = bytes.split_first() else { return };
    let (name, mut pipeline) = PIPELINES[usize::from(*choice) % PIPELINES.len()].clone();
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(name), file).unwrap();
    let packed = Sources::pack(&mut pipeline, &Directory::own(dir.path().to_owned()));
    let Ok(sources) = packed.map_err(|error| error.to_string()) else { return };
    let count = pipeline.steps[0].for_each.as_ref().unwrap().data.as_ref().unwrap().count;
    for packed in sources.into_packs() {
        let lines =
            BufReader::new(packed.file).lines().map(|line| serde_json::from_str::<RowLine>(&line.unwrap()).unwrap());
        assert_eq!(lines.count() as u64, count);
    }
}

/// A JUnit report must either be skipped, or yield one line of JSON for each test that was counted.
pub(crate) fn report(bytes: &[u8]) {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes.len() as u64);
    tar.append_data(&mut header, "junit.xml", bytes).unwrap();
    let inherited = longshore_worker::reports::Inherited::default();
    let read = longshore_worker::reports::read(&tar.into_inner().unwrap()[..], &inherited, &mut str::to_owned).unwrap();
    let (lines, counts) = read.into_list().unwrap_or_default();
    let cases = lines.lines().map(|line| serde_json::from_str::<TestCase>(&line.unwrap()).unwrap());
    assert_eq!(cases.count() as u64, counts.failed + counts.flaky + counts.passed + counts.skipped);
}

/// Reads the input as a tar in three ways: as the coordinator unpacks it, as a supervisor reads it, and as a build
/// context.
pub(crate) fn archive(bytes: &[u8]) {
    let bytes = &with_checksums(bytes.to_vec())[..];
    let scratch = tempfile::tempdir().unwrap();
    if let Ok(_unpacked) = Archive::unpack(bytes, "", scratch.path(), ARCHIVE_BYTES_MAX) {
        let own = fs::read_dir(scratch.path()).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
        assert_eq!((own.len(), fs::read_dir(&own[0]).unwrap().count()), (1, 1), "something is beside the tree");
    }
    drop(each_entry(bytes, |entry| {
        assert!(entry.path.components().all(|part| matches!(part, Component::Normal(_))), "{}", entry.path.display());
        Ok(())
    }));
    if let Ok(Some(file)) = Dockerfile::in_tar(std::io::Cursor::new(bytes), "Dockerfile") {
        drop(file.bases(&std::collections::BTreeMap::new()));
    }
}

/// Recomputes each tar header's checksum. Otherwise every header that the fuzzer has changed would be rejected.
fn with_checksums(mut tar: Vec<u8>) -> Vec<u8> {
    for header in tar.as_chunks_mut::<512>().0.iter_mut().filter(|block| &block[257..262] == b"ustar") {
        header[148..156].fill(b' ');
        let sum = format!("{:06o}\0", header.iter().map(|byte| u32::from(*byte)).sum::<u32>());
        header[148..155].copy_from_slice(sum.as_bytes());
    }
    tar
}
