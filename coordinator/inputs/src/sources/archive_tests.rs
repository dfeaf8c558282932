use std::io::Write as _;

use super::*;

const LIMIT: u64 = 1 << 24;

/// Builds a tar from names and contents. A content that begins with `->` is the target of a link.
fn tar(entries: &[(&str, &str)]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, text) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_mtime(1_700_000_000);
        header.set_size(0);
        if let Some(target) = text.strip_prefix("->") {
            header.set_entry_type(EntryType::Symlink);
            tar.append_link(&mut header, name, target).unwrap();
        } else {
            header.set_size(text.len() as u64);
            tar.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
    }
    tar.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn plan(tar: &[u8], base: &str, scratch: &Path, keys: &str) -> Result<Pipeline, String> {
    let archive = Archive::unpack(tar, base, scratch, LIMIT).map_err(|error| error.to_string())?;
    let text = format!("{{name: p, defaults: {{image: i}}, steps: [{{name: a, run: x, {keys}}}]}}");
    let mut pipeline = longshore_pipeline::parse("p.yaml", &text).unwrap();
    archive.pack(&mut pipeline).map(|_| pipeline).map_err(|error| error.to_string())
}

#[test]
fn the_same_archive_gives_the_same_packs_and_leaves_no_files() {
    let scratch = tempfile::tempdir().unwrap();
    let tar = tar(&[("src/deep/a", "a"), ("src/l", "->/usr"), ("ci/p", "")]);
    let keys = "sources: [{path: ../src, target: /src}]";
    let first = plan(&tar, "ci", scratch.path(), keys).unwrap();
    assert!(first.steps[0].sources[0].blob.is_some());
    assert_eq!(plan(&gzip(&tar), "/ci/", scratch.path(), keys).unwrap(), first);
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn no_path_and_no_link_reads_outside() {
    let scratch = tempfile::tempdir().unwrap();
    let mine = tempfile::tempdir().unwrap();
    fs::write(mine.path().join("secret"), "a\\hidden [").unwrap();
    let outside = mine.path().to_str().unwrap();
    let to_dir = format!("->{outside}");
    let to_file = format!("->{outside}/secret");
    let tar = tar(&[
        ("out", &to_dir),
        ("links/file", &to_file),
        ("links/dir", &to_dir),
        ("image/Dockerfile", "FROM x"),
        ("image/Linked", &to_file),
        ("image/.dockerignore", &to_file),
        ("image/.longshoreignore", &to_file),
    ]);
    let up = format!("{}{outside}", "../".repeat(20));
    for keys in [
        "sources: [{path: out, target: /s}]".to_owned(),
        "sources: [{path: .., target: /s}]".to_owned(),
        format!("sources: [{{path: {up}, target: /s}}]"),
        "cache: {files: [out/secret]}".to_owned(),
        "cache: {files: [links]}".to_owned(),
        "cache: {files: ['**/secret']}".to_owned(),
        format!("cache: {{files: ['{up}/*']}}"),
        "image: {build: image, file: Linked}".to_owned(),
        format!("image: {{build: image, file: {up}/secret}}"),
    ] {
        let error = plan(&tar, "", scratch.path(), &keys).unwrap_err();
        assert!(error.contains("does not exist") || error.contains("no file matches"), "{keys}: {error}");
        assert!(!error.contains(scratch.path().to_str().unwrap()), "{error}");
    }
    // If the secret file were parsed as ignore rules, an error would quote it.
    plan(&tar, "", scratch.path(), "image: {build: image}").unwrap();
    assert!(plan(&tar, "out", scratch.path(), "").unwrap_err().contains("no directory `out`"));
}

#[test]
fn what_is_no_usable_archive_is_refused_with_its_cause() {
    let scratch = tempfile::tempdir().unwrap();
    let mine = tempfile::tempdir().unwrap();
    let large = "x".repeat(usize::try_from(LIMIT).unwrap());
    for (archive, cause) in [
        (tar(&[("out", &format!("->{}", mine.path().display())), ("out/written", "x")]), "leads outside"),
        (gzip(&tar(&[("large", &large)])), "more than"),
        (gzip(&tar(&[(&large[..2 << 20], "")])), "names is too long"),
        (tar(&[(&"a/".repeat(60_000), "")]), "names is too long"),
        (tar(&[("cut", &large[..4096])])[..1024].to_vec(), "ends in the middle of this file"),
        (b"PK\x03\x04".to_vec(), "a zip file"),
        (large.as_bytes()[..4096].to_vec(), "not a tar"),
        (Vec::new(), "empty"),
    ] {
        let error = plan(&archive, "", scratch.path(), "").unwrap_err();
        assert!(error.contains(cause), "{cause}: {error}");
    }
    assert_eq!(fs::read_dir(mine.path()).unwrap().count() + fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn links_that_multiply_end_the_walk() {
    let links =
        (0..12).flat_map(|level| (0..10).map(move |n| (format!("d{level}/{n}"), format!("->../d{}", level + 1))));
    let links: Vec<_> = links.collect();
    let tar = tar(&links.iter().map(|(name, target)| (&**name, &**target)).collect::<Vec<_>>());
    let error = plan(&tar, "", tempfile::tempdir().unwrap().path(), "cache: {files: [d0]}").unwrap_err();
    assert!(error.contains("too much work"), "{error}");
}

#[test]
fn small_files_that_ask_for_much_work_are_refused() {
    for (name, text) in [
        ("Dockerfile", "RUN a <<b\n".repeat(500_000)),
        (".dockerignore", "a*b\n".repeat(100_000)),
        (".dockerignore", "?".repeat(1_000_000)),
        (".longshoreignore", "a*b\n".repeat(100_000)),
    ] {
        let tar = tar(&[("Dockerfile", "FROM x"), (name, &text)]);
        let error = plan(&tar, "", tempfile::tempdir().unwrap().path(), "image: {build: .}").unwrap_err();
        assert!(error.contains("too much work"), "{name}: {error}");
    }
}

#[test]
fn a_file_of_rows_is_read_only_within_the_archive_and_its_budget() {
    let scratch = tempfile::tempdir().unwrap();
    let outside = tempfile::NamedTempFile::new().unwrap();
    fs::write(&outside, "{}").unwrap();
    let outside = outside.path().to_str().unwrap();
    let tar = tar(&[("t.jsonl", "{}\n{}"), ("bad.jsonl", "{}\n1"), ("link", &format!("->{outside}"))]);
    let of = |file: &str| plan(&tar, "", scratch.path(), &format!("for_each: {file}"));
    assert_eq!(of("t.jsonl").unwrap().row_blobs().count(), 1);
    assert!(of("bad.jsonl").unwrap_err().starts_with("bad.jsonl, line 2: "));
    for file in ["link", outside, "none"] {
        assert_eq!(of(file).unwrap_err(), format!("{file}: the file of rows does not exist"));
    }

    fs::write(scratch.path().join("t.jsonl"), "{}\n".repeat(1000)).unwrap();
    let poor = Directory::within(scratch.path(), Path::new(""), scratch.path(), ENTRY_COST + 10_000).unwrap();
    let error = Sources::pack(&mut of("t.jsonl").unwrap(), &poor).unwrap_err();
    assert!(error.to_string().contains("too much work"), "{error}");
}
