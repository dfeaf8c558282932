use std::fs::File;

use bytes::Bytes;

use super::*;
use crate::disk::space::{OWN_BYTES, SpoolSpace};
use crate::disk::spool;

const AMPLE: OutputLimits = OutputLimits { held: 1 << 30, total: 1 << 30 };

/// A share of more space than any test needs.
fn share() -> Arc<Share> {
    SpoolSpace::of(1 << 32).share()
}

fn piece(stream: Stream, bytes: impl Into<Bytes>) -> Piece {
    Piece { stream, at_ms: 7, bytes: bytes.into() }
}

/// What the sender would send.
fn sent(path: &Path, progress: &watch::Sender<SpoolProgress>) -> Vec<Segment> {
    let file = File::open(path).unwrap();
    let to = progress.borrow().written;
    let mut at = Position::default();
    let mut runs = Vec::new();
    while at.byte < to {
        let chunk = spool::read(&file, at, to).unwrap();
        assert!(!chunk.torn);
        at = chunk.next;
        runs.extend(chunk.runs);
    }
    runs
}

fn end_of(runs: &[Segment], stream: Stream) -> u64 {
    runs.iter().filter(|run| run.stream == stream).map(Segment::end).max().unwrap_or(0)
}

/// Writes some pieces. Returns how much of the command's output is acknowledged.
async fn write(writer: &mut SpoolWriter, pieces: Vec<Piece>) -> io::Result<Offsets> {
    let (sender, output) = mpsc::channel(1);
    // The sender must not wait for ever if the writer fails.
    let sending = async {
        for piece in pieces {
            if sender.send(piece).await.is_err() {
                break;
            }
        }
        drop(sender);
    };
    let acked = watch::Sender::default();
    tokio::join!(writer.write_all(output, &acked, None, CancellationToken::new()), sending).0?;
    let acked = *acked.borrow();
    Ok(acked)
}

#[tokio::test]
async fn p15_output_beyond_the_limit_is_read_and_counted_per_stream() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::default();
    let mut writer =
        SpoolWriter::open(&path, None, progress.clone(), share(), OutputLimits { total: 100_000, ..AMPLE })
            .await
            .unwrap();
    let long = |stream| piece(stream, vec![b'x'; 50_000]);
    let pieces = [vec![long(Stream::Stdout); 5], vec![long(Stream::Stderr)]].concat();
    // P16: dropped output is acknowledged too, or the command would block for ever.
    assert_eq!(write(&mut writer, pieces).await.unwrap(), Offsets { stdout: 250_000, stderr: 50_000 });
    let end = writer.finish().await.unwrap();
    let runs = sent(&path, &progress);
    // P14: the reported offsets are those of the output that is sent.
    assert_eq!(end, Offsets { stdout: end_of(&runs, Stream::Stdout), stderr: end_of(&runs, Stream::Stderr) });
    assert_eq!(end.stdout, 100_000);
    let marker = String::from_utf8(runs.last().unwrap().bytes.clone()).unwrap();
    assert!(marker.contains("150000 bytes of stdout and 50000 of stderr"), "{marker}");
}

#[tokio::test]
async fn the_file_is_created_with_the_first_line_and_an_old_one_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    std::fs::write(&path, "of an attempt that is forgotten").unwrap();
    let progress = watch::Sender::default();
    let mut writer = SpoolWriter::open(&path, None, progress.clone(), share(), AMPLE).await.unwrap();
    assert_eq!((writer.finish().await.unwrap(), path.exists()), (Offsets::default(), false));
    // P10: a restart finds no file either.
    let [_, found] = spool::recover(&path).unwrap();
    assert_eq!(found, Position::default());
    let mut writer = SpoolWriter::open(&path, Some(found), progress.clone(), share(), AMPLE).await.unwrap();
    write(&mut writer, vec![piece(Stream::Stdout, "one\n")]).await.unwrap();
    assert_eq!(end_of(&sent(&path, &progress), Stream::Stdout), 4);
}

#[tokio::test]
async fn p14_many_short_lines_arrive_whole_and_are_not_held_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::default();
    let mut writer = SpoolWriter::open(&path, None, progress.clone(), share(), AMPLE).await.unwrap();
    let pieces = vec![piece(Stream::Stdout, vec![b'\n'; 64 * 1024]); OUTPUT_PIECES_MAX];
    // `SpoolFile::write` asserts how much is held at once.
    writer.write_pieces(&mut pieces.clone(), &watch::Sender::default(), None).await.unwrap();
    let end = writer.finish().await.unwrap();
    assert_eq!(end.stdout, (64 * 1024 * OUTPUT_PIECES_MAX) as u64);
    assert_eq!(sent(&path, &progress).iter().map(Segment::count).sum::<u64>(), end.stdout);
}

#[tokio::test]
async fn a_command_that_can_wait_never_leaves_much_for_one_sync() {
    let dir = tempfile::tempdir().unwrap();
    let running = CancellationToken::new();
    let ended = CancellationToken::new();
    ended.cancel();
    for (over, waits) in [(Some(&running), true), (Some(&ended), false), (None, false)] {
        let path = dir.path().join("x.log");
        let mut writer = SpoolWriter::open(&path, None, watch::Sender::default(), share(), AMPLE).await.unwrap();
        let mut pieces = vec![piece(Stream::Stdout, vec![b'\n'; 64 * 1024]); 80];
        writer.write_pieces(&mut pieces, &watch::Sender::default(), over).await.unwrap();
        assert_eq!(writer.file.unsynced_bytes() < UNSYNCED_BYTES_MAX, waits);
    }
}

#[tokio::test]
async fn p14_output_that_could_not_be_written_is_not_reported() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::default();
    let mut writer = SpoolWriter::open(&path, None, progress.clone(), share(), AMPLE).await.unwrap();
    write(&mut writer, vec![piece(Stream::Stdout, "kept\n")]).await.unwrap();
    // The disk is full.
    writer.file.file = Some(Arc::new(File::options().write(true).open("/dev/full").unwrap()));
    write(&mut writer, vec![piece(Stream::Stdout, "lost\n")]).await.unwrap_err();
    // The disk has space again, but nothing may follow the gap.
    writer.file.file = Some(Arc::new(File::options().append(true).open(&path).unwrap()));
    writer.note("never").await.unwrap_err();
    writer.finish().await.unwrap_err();
    assert_eq!(writer.written(), Offsets { stdout: 5, stderr: 0 });
    assert_eq!(end_of(&sent(&path, &progress), Stream::Stdout), 5);
}

#[tokio::test]
async fn p16_only_whole_lines_are_acknowledged_and_a_restart_continues_there() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::default();
    let mut writer = SpoolWriter::open(&path, None, progress.clone(), share(), AMPLE).await.unwrap();
    writer.note("ours").await.unwrap();
    let half = vec![piece(Stream::Stderr, "one\ntw"), piece(Stream::Stdout, "out")];
    let acked = write(&mut writer, half).await.unwrap();
    assert_eq!(acked, Offsets { stdout: 0, stderr: 4 });
    drop(writer);

    let [_, found] = spool::recover(&path).unwrap();
    assert_eq!(found.command_output(), acked, "the supervisor sends the rest again");
    let mut writer = SpoolWriter::open(&path, Some(found), progress.clone(), share(), AMPLE).await.unwrap();
    let rest = vec![piece(Stream::Stderr, "two\n"), piece(Stream::Stdout, "out\n")];
    assert_eq!(write(&mut writer, rest).await.unwrap(), Offsets { stdout: 4, stderr: 8 });
    let end = writer.finish().await.unwrap();
    let runs = sent(&path, &progress);
    assert_eq!(end, Offsets { stdout: 4, stderr: end_of(&runs, Stream::Stderr) });
    let texts: Vec<_> = runs.iter().map(|run| String::from_utf8_lossy(&run.bytes).into_owned()).collect();
    assert_eq!(texts, ["longshore: ours\n", "one\n", "two\n", "out\n"]);
    assert_eq!(runs[1].at_ms, 7, "when it was read from the pipe");
}

#[tokio::test]
async fn p15_after_a_gap_nothing_more_is_accepted_even_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::default();
    let mut writer =
        SpoolWriter::open(&path, None, progress.clone(), share(), OutputLimits { total: 10, ..AMPLE }).await.unwrap();
    let acked = write(&mut writer, vec![piece(Stream::Stdout, "0123456789abcdef")]).await.unwrap();
    assert_eq!(acked.stdout, 16);
    drop(writer);
    let [_, found] = spool::recover(&path).unwrap();
    assert_eq!((found.offsets.stdout, found.command_output().stdout), (10, 16));
    let mut writer =
        SpoolWriter::open(&path, Some(found), progress.clone(), share(), OutputLimits { total: 10, ..AMPLE })
            .await
            .unwrap();
    assert_eq!(write(&mut writer, vec![piece(Stream::Stdout, "more\n")]).await.unwrap().stdout, 21);
    let end = writer.finish().await.unwrap();
    assert_eq!(end.stdout, 10);
    let marker = String::from_utf8(sent(&path, &progress).last().unwrap().bytes.clone()).unwrap();
    assert!(marker.contains("11 bytes of stdout and 0 of stderr"), "{marker}");
}

#[tokio::test]
async fn p15_a_full_spool_makes_its_command_wait_until_space_is_freed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::<SpoolProgress>::default();
    let mut writer =
        SpoolWriter::open(&path, None, progress.clone(), share(), OutputLimits { held: 1000, ..AMPLE }).await.unwrap();
    let (sender, output) = mpsc::channel(1);
    let acked = watch::Sender::default();
    let sending = async move {
        for _ in 0..40 {
            sender.send(piece(Stream::Stdout, [&[b'x'; 99][..], b"\n"].concat())).await.unwrap();
        }
    };
    let mut watched = progress.subscribe();
    let freeing = async {
        // Frees a part whenever the spool is full.
        while watched.wait_for(|now| now.held() >= 1000).await.is_ok_and(|now| now.written < 40 * 126) {
            progress.send_modify(|now| now.freed += 400);
        }
    };
    let over = CancellationToken::new();
    let writing = writer.write_all(output, &acked, Some(&over), CancellationToken::new());
    tokio::select! {
        written = async { tokio::join!(writing, sending).0 } => written.unwrap(),
        () = freeing => panic!("nothing more was written"),
    }
    assert!(progress.borrow().held() < 1000 + 126);
    assert_eq!(writer.finish().await.unwrap(), Offsets { stdout: 4000, stderr: 0 });
}

#[tokio::test]
async fn p15_the_last_output_of_an_ended_command_goes_into_a_full_spool() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let progress = watch::Sender::<SpoolProgress>::default();
    let mut writer =
        SpoolWriter::open(&path, None, progress.clone(), share(), OutputLimits { held: 1000, ..AMPLE }).await.unwrap();
    let (sender, output) = mpsc::channel(40);
    for _ in 0..40 {
        sender.try_send(piece(Stream::Stdout, [&[b'x'; 99][..], b"\n"].concat())).unwrap();
    }
    drop(sender);
    let acked = watch::Sender::default();
    let over = CancellationToken::new();
    let mut watched = progress.subscribe();
    let ended = async {
        watched.wait_for(|now| now.held() >= 900).await.unwrap();
        over.cancel();
    };
    tokio::join!(writer.write_all(output, &acked, Some(&over), CancellationToken::new()), ended).0.unwrap();
    assert_eq!(writer.finish().await.unwrap(), Offsets { stdout: 4000, stderr: 0 }, "nothing is missing");
}

#[tokio::test]
async fn p15_a_full_spool_drops_the_rest_if_the_command_cannot_wait() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("x.log");
    let over = CancellationToken::new();
    for (over, cannot_free) in [(None, false), (Some(&over), true)] {
        let progress = watch::Sender::new(SpoolProgress { cannot_free, ..SpoolProgress::default() });
        let mut writer =
            SpoolWriter::open(&path, None, progress.clone(), share(), OutputLimits { held: 1000, ..AMPLE })
                .await
                .unwrap();
        let (sender, output) = mpsc::channel(40);
        for _ in 0..40 {
            sender.try_send(piece(Stream::Stdout, [&[b'x'; 99][..], b"\n"].concat())).unwrap();
        }
        drop(sender);
        let acked = watch::Sender::default();
        writer.write_all(output, &acked, over, CancellationToken::new()).await.unwrap();
        assert_eq!(acked.borrow().stdout, 4000);
        let end = writer.finish().await.unwrap();
        let marker = String::from_utf8(sent(&path, &progress).last().unwrap().bytes.clone()).unwrap();
        assert!(marker.contains(&format!("{} bytes of stdout", 4000 - end.stdout)), "{marker}");
        assert!((800..1200).contains(&end.stdout), "{end:?}");
    }
}

/// P15: two steps share less space than they want, so one waits until the other frees some.
#[tokio::test]
async fn p15_a_step_that_finds_no_shared_space_waits_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let space = SpoolSpace::of(1024 * 1024);
    let other = space.share();
    assert!(other.try_reserve(OWN_BYTES + 1024 * 1024));
    let progress = watch::Sender::default();
    let path = dir.path().join("x.log");
    let mut writer = SpoolWriter::open(&path, None, progress.clone(), space.share(), AMPLE).await.unwrap();
    let (sender, output) = mpsc::channel(1);
    let acked = watch::Sender::default();
    let never = CancellationToken::new();
    let bytes = OWN_BYTES + 512 * 1024;
    let writing = async {
        for _ in 0..bytes / 65536 {
            sender.send(piece(Stream::Stdout, vec![b'x'; 65536])).await.unwrap();
        }
        drop(sender);
    };
    let watching = async {
        progress.subscribe().wait_for(|progress| progress.waiting).await.unwrap();
        let held = progress.borrow().held();
        assert!(held > OWN_BYTES / 2 && held <= OWN_BYTES, "it has its own space: {held}");
        other.shrink(0);
        progress.subscribe().wait_for(|progress| !progress.waiting).await.unwrap();
    };
    let written = writer.write_all(output, &acked, Some(&never), CancellationToken::new());
    let (written, (), ()) = tokio::join!(written, writing, watching);
    written.unwrap();
    assert_eq!(writer.finish().await.unwrap().stdout, bytes, "nothing is missing");
}
