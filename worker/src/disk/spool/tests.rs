use super::*;

fn run(offset: u64, bytes: &[u8]) -> Segment {
    Segment { stream: Stream::Stdout, offset, at_ms: 9, ending: Ending::Newline, bytes: bytes.to_vec() }
}

fn spool(runs: &[Segment]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for run in runs {
        encode(run, Author::Command, &mut bytes);
    }
    bytes
}

#[test]
fn p16_a_torn_end_is_cut_off_and_the_rest_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let runs = [run(0, b"one\n"), run(4, b"\xff\0\n"), run(7, b"thr\nee\n")];
    let bytes = spool(&runs);
    let ends: Vec<usize> = (0..=3).map(|n| spool(&runs[..n]).len()).collect();
    for cut in 0..=bytes.len() {
        std::fs::write(&path, &bytes[..cut]).unwrap();
        let whole = ends.iter().rposition(|end| *end <= cut).unwrap();
        let [_, end] = recover(&path).unwrap();
        assert_eq!(end.byte, ends[whole] as u64, "cut at {cut}");
        assert_eq!(end.offsets.stdout, runs[..whole].last().map_or(0, Segment::end));
        let chunk = read(&File::open(&path).unwrap(), Position::default(), end.byte).unwrap();
        assert_eq!(chunk.runs, runs[..whole]);
    }
}

#[test]
fn p16_a_frame_with_a_changed_byte_is_cut_off() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let runs = [run(0, b"one\n"), run(4, b"two\n")];
    let second = spool(&runs[..1]).len();
    for at in second..spool(&runs).len() {
        let mut bytes = spool(&runs);
        bytes[at] ^= 0x40;
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(recover(&path).unwrap()[1].byte, second as u64, "byte {at}");
    }
}

#[test]
fn p16_recovery_counts_the_commands_output_without_notes_and_with_dropped_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let mut bytes = spool(&[run(0, b"out\n")]);
    let stderr = |offset, bytes: &[u8]| Segment { stream: Stream::Stderr, ..run(offset, bytes) };
    encode(&stderr(0, b"err\n"), Author::Command, &mut bytes);
    encode_missing(Stream::Stdout, 100, &mut bytes);
    encode(&stderr(4, b"ours\n"), Author::Worker, &mut bytes);
    encode_missing(Stream::Stdout, 250, &mut bytes);
    std::fs::write(&path, &bytes).unwrap();
    let [_, found] = recover(&path).unwrap();
    assert_eq!(found.offsets, Offsets { stdout: 4, stderr: 9 });
    assert_eq!(found.command_output(), Offsets { stdout: 254, stderr: 4 });
    let chunk = read(&File::open(&path).unwrap(), Position::default(), found.byte).unwrap();
    assert_eq!((chunk.runs.len(), chunk.next, chunk.torn), (3, found, false));
}

#[test]
fn p14_a_long_spool_is_read_in_several_chunks() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let long = [vec![b'x'; SEGMENT_BYTES_MAX - 1], vec![b'\n']].concat();
    let runs: Vec<Segment> = (0..40).map(|n| run(n * SEGMENT_BYTES_MAX as u64, &long)).collect();
    let bytes = spool(&runs);
    std::fs::write(&path, &bytes).unwrap();
    let file = File::open(&path).unwrap();
    let mut position = Position::default();
    let mut seen = Vec::new();
    while position.byte < bytes.len() as u64 {
        let chunk = read(&file, position, bytes.len() as u64).unwrap();
        assert!(!chunk.torn && chunk.next.byte > position.byte);
        position = chunk.next;
        seen.extend(chunk.runs);
    }
    assert_eq!(seen, runs);
    assert_eq!(recover(&path).unwrap()[1].offsets.stdout, 40 * SEGMENT_BYTES_MAX as u64);
}

#[test]
fn p15_freed_output_takes_no_disk_space_and_the_rest_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let runs: Vec<Segment> = (0..40).map(|n| run(n * 60_000, &[vec![b'x'; 59_999], vec![b'\n']].concat())).collect();
    let mut bytes = spool(&runs[..20]);
    encode(&Segment { stream: Stream::Stderr, ..run(0, b"ours\n") }, Author::Worker, &mut bytes);
    bytes.extend(spool(&runs[20..]));
    std::fs::write(&path, &bytes).unwrap();
    let file = File::open(&path).unwrap();
    let whole = recover(&path).unwrap();
    let mut position = Position::default();
    let blocks = |file: &File| std::os::unix::fs::MetadataExt::blocks(&file.metadata().unwrap());
    let mut before = blocks(&file);
    for _ in 0..3 {
        position = read(&file, position, bytes.len() as u64).unwrap().next;
        assert!(free(&path, position).unwrap(), "this file system can free space");
        assert!(blocks(&file) < before);
        before = blocks(&file);
        assert_eq!(recover(&path).unwrap(), [position, whole[1]]);
        // A reader that starts at byte 0 is redirected to the first position that was not freed.
        assert_eq!(read(&file, Position::default(), bytes.len() as u64).unwrap().next, position);
    }
    let rest = read(&file, position, bytes.len() as u64).unwrap().runs;
    let first = usize::try_from(position.offsets.stdout / 60_000).unwrap();
    assert!(position.notes == 5 && first > 20 && rest[..] == runs[first..][..rest.len()]);
    // An incomplete last frame is still truncated after space has been freed.
    std::fs::OpenOptions::new().append(true).open(&path).unwrap().set_len(bytes.len() as u64 - 1).unwrap();
    let [start, end] = recover(&path).unwrap();
    assert_eq!((start, end.offsets.stdout), (position, 39 * 60_000));
}
