//! Tests of rows in the blob store, both in a directory and in a bucket.

use std::io::ErrorKind;

use bytes::Bytes;
use longshore_pipeline::ForEach;
use longshore_protocol::BlobHash;
use longshore_protocol::features::OutputFiles;
use longshore_storage::blobs::{BlobError, BlobKind, Blobs, Bucket};
use tempfile::TempDir;

use super::file_tests::for_each;
use super::*;

async fn store(bucket: Option<Bucket>) -> (TempDir, Blobs) {
    store_up_to(bucket, 4 << 20).await
}

async fn store_up_to(bucket: Option<Bucket>, bytes_max: u64) -> (TempDir, Blobs) {
    let dir = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(dir.path(), bucket, bytes_max).await.unwrap();
    (dir, blobs)
}

async fn add(blobs: &Blobs, bytes: impl Into<Bytes>) -> BlobHash {
    blobs.add(BlobKind::Source, futures_util::stream::iter([Ok::<_, String>(bytes.into())])).await.unwrap()
}

fn kind<T: std::fmt::Debug>(result: Result<T, BlobError>) -> ErrorKind {
    let Err(BlobError::Io(error)) = result else { panic!("{result:?}") };
    error.kind()
}

#[tokio::test]
async fn a_range_is_stored_and_read_in_windows() {
    for bucket in [None, Some(Bucket::in_memory())] {
        let (_dir, blobs) = store(bucket).await;
        let range = for_each("for_each: {range: [-1, 4998]}");
        let data = prepare(&blobs, &range, None).await.unwrap();
        assert_eq!((data.count, &data), (5000, &prepare(&blobs, &range, None).await.unwrap()));
        let (blob, bytes) = &data.lines;
        let mut offset = 0;
        let mut all = Vec::new();
        for count in [1, 3500, 1499, 0] {
            let lines = read_lines(&blobs, blob, offset, if offset == 0 { 1 } else { 3500 }, usize::MAX).await.unwrap();
            assert_eq!(lines.len(), count);
            for StoredLine { offset: from, end, line } in lines {
                assert_eq!(std::mem::replace(&mut offset, end), from);
                all.push((line.number, line.key, line.row.get().to_owned()));
            }
        }
        assert_eq!(offset, *bytes);
        assert!(all.into_iter().eq((1..=5000).zip(-1..).map(|(at, n)| (at, at.to_string(), format!("{{\"n\":{n}}}")))));
        let first = read_lines(&blobs, blob, 0, 1, 0).await.unwrap()[0].end.try_into().unwrap();
        for (bytes_max, count) in [(0, 1), (first, 1), (first + 1, 2)] {
            assert_eq!(read_lines(&blobs, blob, 0, 100, bytes_max).await.unwrap().len(), count);
        }
        assert_eq!(kind(read_lines(&blobs, &BlobHash::of(b"none"), 0, 1, 1).await), ErrorKind::NotFound);
    }
}

#[tokio::test]
async fn a_range_is_selected_without_making_all_its_rows() {
    let (_dir, blobs) = store(None).await;
    let range = for_each("for_each: {range: 10000000}");
    let first = ForEach { limit: Some(2), ..range.clone() };
    assert_eq!(prepare(&blobs, &first, None).await.unwrap().count, 2);
    let named = prepare(&blobs, &ForEach { only_keys: vec!["7".to_owned()], ..range.clone() }, None).await.unwrap();
    assert_eq!(read_lines(&blobs, &named.lines.0, 0, 9, 999).await.unwrap()[0].line.number, 7);
    let too_large = prepare(&blobs, &range, None).await;
    assert!(matches!(too_large, Err(PrepareError::Refused(why)) if why.contains("more than 4194304 bytes")));
}

#[tokio::test]
async fn a_line_that_is_no_row_is_damaged() {
    let (_dir, blobs) = store_up_to(None, 1 << 30).await;
    let line = |number: u64, key: &str, row: &str| format!("{{\"number\":{number},\"key\":\"{key}\",\"row\":{row}}}\n");
    let good = line(1, "k", "{}");
    let endless = " ".repeat(65 << 20) + &good;
    for bad in
        ["\n".to_owned(), good[..20].to_owned(), line(0, "k", "{}"), line(2, "", "{}"), line(2, "l", "[]"), endless]
    {
        let blob = add(&blobs, good.clone() + &bad).await;
        assert_eq!(read_lines(&blobs, &blob, 0, 1, usize::MAX).await.unwrap().len(), 1);
        assert_eq!(kind(read_lines(&blobs, &blob, 0, 2, usize::MAX).await), ErrorKind::InvalidData);
    }
}

#[tokio::test]
async fn rows_are_read_from_the_outputs_of_a_step() {
    let (_dir, blobs) = store(None).await;
    let mut tar = tar::Builder::new(Vec::new());
    for (name, text) in [("out/bad.csv", "id,a\n1,2\n1,3\n"), ("out/t.csv", "id,a\n1,2\n2,3\n")] {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, name, text.as_bytes()).unwrap();
    }
    let outputs = OutputFiles { blob: add(&blobs, tar.into_inner().unwrap()).await, bytes: 0, files: 2 };
    let of = async |path: &str, outputs| {
        let source = longshore_pipeline::RowSource::Output { step: "list".into(), path: path.to_owned() };
        prepare(&blobs, &ForEach { source, ..for_each("for_each: {file: t, key: id}") }, outputs).await
    };
    let data = of("out/t.csv", Some(&outputs)).await.unwrap();
    assert_eq!(read_lines(&blobs, &data.lines.0, 0, 9, 999).await.unwrap()[1].line.row.get(), r#"{"id":"2","a":"3"}"#);
    for (path, outputs, says) in [
        ("out/bad.csv", Some(&outputs), "out/bad.csv of list, line 3: the key `1` is also"),
        ("t.csv", Some(&outputs), "t.csv of list: that step handed out no such file, only `out/bad.csv`, `out/t.csv`"),
        ("t.csv", None, "handed out no files"),
    ] {
        let result = of(path, outputs).await;
        assert!(matches!(&result, Err(PrepareError::Refused(why)) if why.contains(says)), "{result:?}");
    }
    let gone = OutputFiles { blob: BlobHash::of(b"gone"), ..outputs.clone() };
    assert!(matches!(of("t.csv", Some(&gone)).await, Err(PrepareError::Blobs(_))));
}
