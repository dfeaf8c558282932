//! Tests data files in the forms in which people save them. Each form must give the same rows, or an error that names
//! the line.

use std::io::{self, Read, Write as _};
use std::path::Path;

use longshore_pipeline::{ForEach, NonFinite, RowLine};

use super::error::WHOLE_ROW_BYTES_MAX;
use super::*;

const ROWS: [&str; 2] = [r#"{"id":"a","text":"é, \"x\"; 🚀\nmore"}"#, r#"{"id":"007","text":""}"#];
const CSV: &str = "id,text\na,\"é, \"\"x\"\"; 🚀\nmore\"\n007,\n";

/// The `for_each` of a step with these YAML keys.
pub(super) fn for_each(keys: &str) -> ForEach {
    let text = format!("{{name: p, steps: [{{name: a, image: i, run: x, {keys}}}]}}");
    *longshore_pipeline::parse("p.yaml", &text).unwrap().steps.remove(0).for_each.unwrap()
}

/// The lines of each blob.
fn blobs(name: &str, file: impl Read, for_each: &ForEach) -> Result<Vec<Vec<RowLine>>, String> {
    let room = Room { scratch: &std::env::temp_dir(), bytes_max: 1 << 30, spend: &|_| Ok(()) };
    let Written { data, files } = read(file, Path::new(name), for_each, room).map_err(|error| error.in_file(name))?;
    assert!(data.blobs().eq(files.iter().map(|(blob, _)| blob)));
    let lines = files.into_iter().map(|(blob, file)| {
        let text = io::read_to_string(file).unwrap();
        assert_eq!(blob, (longshore_protocol::BlobHash::of(text.as_bytes()), text.len() as u64));
        assert_eq!(text.lines().count() as u64, data.count);
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    });
    Ok(lines.collect())
}

fn rows(name: &str, file: impl AsRef<[u8]>, keys: &str) -> Result<Vec<String>, String> {
    let blobs = blobs(name, file.as_ref(), &for_each(keys))?;
    Ok(blobs[0].iter().map(|line| NonFinite::restore(line.row.get()).into_owned()).collect())
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn saved(text: &str) -> Vec<Vec<u8>> {
    let utf16 = |text: &str, order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
    let marked = format!("\u{feff}{text}");
    let (first, second) = text.as_bytes().split_at(9);
    vec![
        text.into(),
        text.trim_end_matches('\n').into(),
        format!("\n{text}\n  \n").into(),
        // A line break within a cell is data.
        text.replace('\n', "\r\n").replace("\r\nmore", "\nmore").into(),
        text.replace('\n', "\r").replace("\rmore", "\nmore").into(),
        utf16(&marked, u16::to_be_bytes),
        utf16(text, u16::to_le_bytes),
        gzip(&utf16(&marked, u16::to_le_bytes)),
        [gzip(first), gzip(second)].concat(),
        marked.into(),
    ]
}

#[test]
fn every_way_to_save_a_file_gives_the_same_rows() {
    let [a, b] = ROWS;
    let cell = "\"é, \"\"x\"\"; 🚀\nmore\"";
    let texts = [
        format!("{a}\n{b}\n"),
        format!("{a}\n\n\u{feff}{b}\n"),
        format!("[{a},{b}]"),
        format!("[\n  {},\n  {}\n]\n", a.replace("\":", "\" :\n  "), b.replace(',', ", ")),
        CSV.to_owned(),
        format!("id;text\na;{cell}\n007;\n"),
        format!("id\ttext\na\t{cell}\n007\t\n"),
        format!("sep=;\n\"id\";\"text\"\n\"a\";{cell}\n\"007\";\"\"\n"),
        format!("id, text\na, {cell}\n007, \n"),
        format!("Tasks of May\n\n{CSV}"),
        format!("# exported\n# by us\n{CSV}"),
        format!("Tasks;;;\n;;;\n;id;text ;\n;a;{cell};\n;;;\n;007;;\n"),
    ];
    for (text, keys) in
        texts.iter().flat_map(|text| ["for_each: t", "for_each: {file: t, key: id}"].map(|keys| (text, keys)))
    {
        for (way, bytes) in saved(text).into_iter().enumerate() {
            assert_eq!(rows("data", bytes, keys), Ok(ROWS.map(str::to_owned).into()), "{keys}, way {way} of\n{text}");
        }
    }
}

#[test]
fn what_looks_like_another_layout_is_read_as_it_is_meant() {
    let with_key = "for_each: {file: t, key: id}";
    for (text, keys, first) in [
        ("id;price\na;1,5\nb;2,5\n", "for_each: t", r#"{"id":"a","price":"1,5"}"#),
        ("id,code\na,x;y;z\nb,x;y;z\n", "for_each: t", r#"{"id":"a","code":"x;y;z"}"#),
        ("id\na;b\nc;d\n", with_key, r#"{"id":"a;b"}"#),
        ("id\n\"a,b\"\nc\n", "for_each: t", r#"{"id":"a,b"}"#),
        ("[draft] Tasks\nid,size\na, 5\" \n", with_key, r#"{"id":"a","size":" 5\" "}"#),
        ("id,n\ntotal,n/a\nb,1\ntotal ,x\n", with_key, r#"{"id":"total","n":"n/a"}"#),
        ("Tasks, March\n\nid,text\na,x\n", with_key, r#"{"id":"a","text":"x"}"#),
        ("# exported\nid\na\n", with_key, r#"{"id":"a"}"#),
        ("#,id\n\n1,a\n\n2,b\n", "for_each: t", r##"{"#":"1","id":"a"}"##),
        ("a,b\n,\nx,1\ny,2\n", "for_each: t", r#"{"a":"x","b":"1"}"#),
        ("a;1,5\nb;2,5\n", "for_each: {file: t, columns: [id, x]}", r#"{"id":"a","x":"1,5"}"#),
        (",Q\n0,a\n", "for_each: {file: t, columns: [id, q]}", r#"{"id":"0","q":"a"}"#),
        ("id\na\n  \n", "for_each: t", r#"{"id":"a"}"#),
        (r#"{"id":{"0":"a","1":"b"}}"#, with_key, r#"{"id":"a"}"#),
        (",id\n0,a\n", with_key, r#"{"":"0","id":"a"}"#),
        (
            "{\"id\": 1.10, \"big\": 123456789012345678901234567890}",
            with_key,
            r#"{"id":1.10,"big":123456789012345678901234567890}"#,
        ),
        (r#"{"id": "a \\", "t": "} \" {"}"#, with_key, r#"{"id":"a \\","t":"} \" {"}"#),
    ] {
        assert_eq!(rows("t.csv", text, keys).unwrap()[0], first);
    }
}

#[test]
fn one_object_is_rows_or_columns() {
    for (file, keys, expected) in [
        (r#"{"q":{"0":"a","1":"b"},"n":{"0":NaN,"1":null}}"#, "", r#"{"q":"a","n":NaN} {"q":"b","n":null}"#),
        (r#"{"q":{"7":"a","3":"b"}}"#, ", key: id", r#"{"q":"a","id":"7"} {"q":"b","id":"3"}"#),
        (r#"{"id":{"x":1,"y":2}}"#, ", key: id", r#"{"id":1} {"id":2}"#),
        (r#"{"q":["a","b"]}"#, ", entries: columns", r#"{"q":"a"} {"q":"b"}"#),
        (r#"{"t-1":{"p":""},"t-2":{"p":""}}"#, "", r#"{"p":"","key":"t-1"} {"p":"","key":"t-2"}"#),
        (r#"{"q":{"0":"a","1":"b"}}"#, ", key: id", r#"{"q":"a","id":"0"} {"q":"b","id":"1"}"#),
        (r#"{"t/1":"a","t/2":"b"}"#, ", key: id", r#"{"value":"a","id":"t/1"} {"value":"b","id":"t/2"}"#),
        (r#"{"t":[1,2]}"#, ", entries: rows, samples: true", r#"{"value":1,"key":"t"} {"value":2,"key":"t"}"#),
        (r#"{"x1":1,"x2":"\u004eaN"}"#, "", r#"{"x1":1,"x2":"NaN"}"#),
    ] {
        assert_eq!(rows("t.json", file, &format!("for_each: {{file: t{keys}}}")).unwrap().join(" "), expected);
    }
}

#[test]
fn a_row_is_whole_wherever_a_piece_of_the_file_ends() {
    for padding in 0..8 {
        let long = "x".repeat(256 * 1024 - 16 + padding);
        let expected = vec![format!(r#"{{"a":"{long}é\r\n","b":"c"}}"#), r#"{"a":"d","b":"e"}"#.to_owned()];
        assert_eq!(rows("t", format!("a,b\r\n\"{long}é\r\n\",c\r\nd,e\r\n"), "for_each: t").unwrap(), expected);
        assert_eq!(rows("t", expected.join("\r\n"), "for_each: t").unwrap(), expected);
    }
}

#[test]
fn what_is_wrong_is_refused_with_its_line() {
    let used = "for_each: {file: t, key: id}, env: {A: '${{ row.m.x }}'}";
    let keyed = "for_each: {file: t, key: id}";
    let plain = "for_each: t";
    let cases: &[(&str, &[u8], &str, &str)] = &[
        ("t", b"{\"id\":1}\n\n{\"id\":\"1\"}", keyed, "line 3: the key `1` is also that of a row in line 1"),
        ("t", b"{\"id\":1}\n{\"ID\":2}", keyed, "line 2: the row has no field `id`, only `ID`"),
        ("t", b"{\"id\":null}", keyed, "line 1: the key `id` must be a text or a number"),
        ("t", b"{\"id\":\"a\\nb\"}", keyed, "line 1: the key `id` contains a line break"),
        ("t", b"id,a\n\"x\",\"1\n2\"\n ,3", keyed, "line 4: the key `id` is empty"),
        ("t", b"{\"id\":1,\"m\":{\"x\":0}}\n{\"id\":2,\"m\":{}}", used, "line 2: the row has no field `m.x`"),
        ("t", b"{\"id\":1,\"m\":{\"x\":null}}", used, "line 1: `m.x` is null"),
        ("t", b"{}\n{\"a\":1\n{}\n", plain, "line 2: the row is not valid JSON: expected `,` or `}` in line 3"),
        ("t", b"{}\n{\"a\":\"b\n{}\n", plain, "line 2: the row is not valid JSON: control character"),
        ("t", b"{\"a\":1 2}", plain, "line 1: the row is not valid JSON"),
        ("t", b"{\"a\":[NaN,Na]}", plain, "line 1: the row is not valid JSON: expected value at byte 11"),
        ("t", b"{NaN:1}", plain, "line 1: the row is not valid JSON"),
        ("t", b"{}\r{}\r\n{", plain, "line 3: the row is never closed"),
        ("t.json", br#"{"a":{"x":1},"b":{"x":2}}"#, plain, "set `entries: rows` or `entries: columns`"),
        ("t.json", br#"{"t/1":{},"t/1":{}}"#, "for_each: {file: t, entries: rows}", "entry 2: the key `t/1` is also"),
        ("t", br#"{"a":[1],"b":[1,2]}"#, "for_each: {file: t, entries: columns}", "`b` has other rows than the first"),
        ("t.json", br#"{"model-4":{"add":{},"sub":{}}}"#, plain, "set `entries: rows` or `entries: columns`"),
        ("t.csv", b"task-1,x\ntask-2,y\n", plain, "`task-1` is like the cells below it"),
        ("t", b"{}\n{\"a\":", plain, "line 2: the row is never closed"),
        ("t", b"[{},\n{}", plain, "line 1: the list is never closed"),
        ("t", b"[{}\n{}]", plain, "line 2: `,` or `]` must follow"),
        ("t", b"[\n1, 2]", plain, "line 2: a row must be a JSON object"),
        ("t.json", b"{\"data\": [{}, {}]}", plain, "line 1: the file is one object"),
        ("t", b"{}\n{\"a\":\n\"caf\xe9\"}", plain, "line 3: it is not UTF-8 text (byte 0xE9)"),
        ("t", b"a,b\n1,caf\xe9\n", plain, "line 2: it is not UTF-8 text (byte 0xE9)"),
        ("t", b"a\0,\0b\0\n\0\0\xd8x\0", plain, "line 2: the file begins as UTF-16"),
        ("t", b"a,b\n1,2\n3,\"x\n4,y\n", plain, "line 3: a quote is never closed"),
        ("t", b"a,b\n1,2\n3,\"x\n4,\"y\"\n", plain, "line 3: cell 2 goes on after its closing quote"),
        ("t", b"a,b\n1,2\n3,4\n5,x,y\n", plain, "line 4: the row has 3 cells, and the header only 2"),
        ("t", b"a,b\n1,2\n3\n", plain, "line 3: the row has only 1 of the header's 2 cells"),
        ("t", b"a,b\n1,2\na,b\n", plain, "line 3: the header stands here again"),
        ("t", b"id,time\n,s\nx,1.5\n", plain, "line 2: this looks like a row of units"),
        ("t", b"id;time\nx;1,5\nTotal:;1,5\n", keyed, "line 3: this looks like a row of totals"),
        ("t", b"a,,b\n1,2,3\n", plain, "line 2: cell 2 is in a column that has no name"),
        ("t", b"a,a\n1,2\n", plain, "line 1: two columns are called `a`"),
        ("t", b"ID,b\n1,2\n", keyed, "line 1: the header has no column `id`, only `ID`, `b`"),
        ("t.csv", b"text\nx, y\nz, w\n", plain, "line 2: it has 2 cells, and line 1 only `text`"),
        ("t.csv", b"x,1\ny,2\n", plain, "line 1: the first row must name the columns"),
        ("t.csv", b"Tasks, March\n\nid,text\na,x\n", plain, "line 1: this may be a title or the header"),
        ("t.csv", b"# exported\ntext\na\n", plain, "line 1: this may be a title or the header"),
        ("t", b"ID,b\na,x\n\nid,b\nc,z\n", keyed, "line 1: the header has no column `id`"),
        ("t.csv", b"Answers of May\n\"\"\nanswer\na\n", plain, "line 1: this may be a title or the header"),
        ("t.csv", b"```csv\nanswer\na\n```", plain, "line 1: this is a fence of Markdown"),
        ("t.csv", b"answer\na\n  \nb\n", plain, "line 3: the line has only spaces"),
        ("t.txt", b"x\ny\n", plain, "line 1: the first row must name the columns"),
        ("t", b"PK\x03\x04....", plain, "t: it is a spreadsheet"),
        ("t", b"", keyed, "t: there are no rows"),
        ("t", b"[ ]", keyed, "t: there are no rows"),
        ("t", b"id,b\n,\n", keyed, "t: there are no rows"),
    ];
    for (name, file, keys, says) in cases {
        let error = rows(name, file, keys).expect_err(says);
        assert!(error.contains(says), "{error}\nshould contain {says}");
    }
}

#[test]
fn limits_are_exact() {
    let row = |bytes: usize| format!("{{}}\n{{\"a\":\"{}\"}}", "x".repeat(bytes - 8));
    assert_eq!(rows("t", row(WHOLE_ROW_BYTES_MAX), "for_each: t").unwrap()[1].len(), WHOLE_ROW_BYTES_MAX);
    assert!(
        rows("t", row(WHOLE_ROW_BYTES_MAX + 1), "for_each: t").unwrap_err().contains("line 2: the row has more than")
    );
    let key = |bytes: usize| rows("t.csv", format!("id\n{}", "k".repeat(bytes)), "for_each: {file: t, key: id}");
    assert!(key(256).is_ok() && key(257).unwrap_err().contains("line 2: the key `id` has 257 bytes"));
    let nested =
        |levels: usize| rows("t", format!("{}1{}", "{\"a\":".repeat(levels), "}".repeat(levels)), "for_each: t");
    assert!(nested(100).is_ok() && nested(101).unwrap_err().contains("nested"));
    let repeated = |count: usize| rows("t", "{}".repeat(count), "for_each: {file: t, repeat: 1000}");
    assert!(repeated(10_000).is_ok() && repeated(10_001).unwrap_err().contains("are 10001000, the limit"));
}

#[test]
fn an_endless_or_damaged_file_ends_with_a_message() {
    let of = |file: &mut dyn Read| blobs("t", file, &for_each("for_each: t")).unwrap_err();
    assert!(of(&mut b"{\"a\":\"".chain(io::repeat(b'x'))).contains("line 1: the object has more than"));
    assert!(of(&mut b"a,b\n".chain(io::repeat(b'x'))).contains("line 2: the row has more than"));
    let bomb = [gzip(b"{}"), gzip(&vec![b' '; 1 << 20]).repeat(1000)].concat();
    assert!(of(&mut &bomb[..]).contains("expands to more than 500 times"));
    let whole = gzip(CSV.as_bytes());
    assert!(of(&mut &whole[..whole.len() - 4]).contains("gzip is damaged or cut off"));
    let directory = std::fs::File::open(std::env::temp_dir()).unwrap();
    assert!(of(&mut whole[..20].chain(directory)).starts_with("t cannot be read"));
}

#[test]
fn selected_rows_keep_their_numbers_and_those_of_one_image_run_together() {
    let file = "id,img\na,x\nb,y\nc,x\nd,z\ne,y\n";
    let of = |key: Option<&str>, only: &[&str], limit| {
        let only_keys = only.iter().map(|key| (*key).to_owned()).collect();
        let image_fields = vec!["img".to_owned()];
        let for_each =
            ForEach { key: key.map(str::to_owned), only_keys, limit, image_fields, ..for_each("for_each: t") };
        let shown = |lines: &Vec<RowLine>| {
            lines.iter().map(|line| format!("{}{}", line.number, line.key)).collect::<Vec<_>>().join(" ")
        };
        blobs("t", file.as_bytes(), &for_each).map(|blobs| blobs.iter().map(shown).collect::<Vec<_>>())
    };
    assert_eq!(of(Some("id"), &[], None).unwrap(), ["1a 2b 3c 4d 5e", "1a 3c 2b 5e 4d"]);
    assert_eq!(of(Some("id"), &["e", "d", "b"], Some(2)).unwrap(), ["2b 4d"]);
    assert_eq!(of(None, &["3"], None).unwrap(), ["33"]);
    assert_eq!(of(Some("id"), &["a", "q"], Some(1)).unwrap_err(), "t: no row has the key `q`");
    assert!(of(Some("img"), &[], Some(1)).unwrap_err().contains("line 4"), "rows beyond the limit are checked too");
}
