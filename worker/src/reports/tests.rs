#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

use super::*;

fn of_files(files: &[&[u8]]) -> (Vec<TestCase>, Vec<String>) {
    let mut tar = tar::Builder::new(Vec::new());
    for (n, file) in files.iter().enumerate() {
        let mut header = tar::Header::new_gnu();
        header.set_size(file.len() as u64);
        tar.append_data(&mut header, format!("{n}.xml"), *file).unwrap();
    }
    let reports =
        read(&tar.into_inner().unwrap()[..], &Inherited::default(), &mut |text| text.replace("a<secret", "***"))
            .unwrap();
    let problems = reports.problems.iter().map(|(file, why)| format!("{file}: {why}")).collect();
    let (lines, _) = reports.into_list().unwrap_or_default();
    (serde_json::Deserializer::from_slice(&lines).into_iter().map(Result::unwrap).collect(), problems)
}

const ONE: &[u8] = br#"<testsuite name="s"><testcase name="t" time="1,234.5"/></testsuite>"#;

#[test]
fn a_bad_file_is_named_and_the_others_count() {
    let laughs = br#"<!DOCTYPE a [<!ENTITY a "ha"><!ENTITY b "&a;&a;">]><testsuite name="&b;"/>"#;
    let deep = "<testsuite>".repeat(100_000);
    let many = "<testsuite>".to_owned() + &"<testcase/>".repeat(CASES_MAX);
    let files: [&[u8]; 8] =
        [ONE, b"", &ONE[..ONE.len() - 12], laughs, b"<html/>", b"<testsuite>\n</a>", deep.as_bytes(), many.as_bytes()];
    let (cases, problems) = of_files(&files);
    assert_eq!(cases, [TestCase { suite: "s".into(), name: "t".into(), ms: 1_234_500, ..TestCase::default() }]);
    let reasons =
        ["1.xml: it is empty", "is truncated", "entities", "not a JUnit", "line 2", "nests", "more than 500000"];
    assert_eq!(problems.len(), reasons.len(), "{problems:?}");
    problems.iter().zip(reasons).for_each(|(problem, reason)| assert!(problem.contains(reason), "{problem}"));
}

#[test]
fn any_encoding_gives_the_same_tests() {
    let text = format!("\u{feff}<?xml version=\"1.0\"?>\r\n{}\r\n", str::from_utf8(ONE).unwrap());
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [text.as_bytes(), &utf16, &[b"<!-- \xe9 -->", ONE].concat()] {
        assert_eq!(of_files(&[file]), of_files(&[ONE]));
    }
}

#[test]
fn failures_come_first_with_their_texts_masked_and_shortened() {
    let report = format!(
        r#"<testsuites><testsuite name="outer"><testsuite name="inner">
          <testcase name="quick" time="0,5"><system-out>noise</system-out></testcase>
          <testcase name="slow" classname="C" time="2"/>
          <testcase name="later"><skipped message="not now"/></testcase>
          <testcase name="shaky"><flakyFailure message="once"><stackTrace>at x</stackTrace></flakyFailure></testcase>
          <testcase name="&lt;b&gt;"><failure>a&lt;secret &#233; &nbsp; &amp; <![CDATA[<i>]]></failure><error>2</error></testcase>
          <testcase name="quiet"><error message="m"/><system-err>first{}last</system-err></testcase>
        </testsuite></testsuite></testsuites>"#,
        "é".repeat(DETAILS_BYTES_MAX)
    );
    let (cases, _) = of_files(&[report.as_bytes()]);
    let lines: Vec<_> =
        cases.iter().map(|it| format!("{} {} {:?} {} {}", it.suite, it.name, it.state, it.ms, it.message)).collect();
    let expected = [
        "inner <b> Failed 0 *** é &nbsp; & <i>",
        "inner quiet Failed 0 m",
        "inner shaky Flaky 0 once",
        "C slow Passed 2000 ",
        "inner quick Passed 500 ",
        "inner later Skipped 0 not now",
    ];
    assert_eq!(lines, expected);
    let [two, long, flaky] = [0, 1, 2].map(|n| &cases[n].details);
    assert!(two.ends_with("<i>\n\n2") && flaky == "at x" && cases[4].details.is_empty());
    assert!(long.starts_with("first") && long.ends_with("last") && long.len() < DETAILS_BYTES_MAX + 10);
}

#[test]
fn any_line_ends_give_the_same_message() {
    for end in ["\n", "\r\n", "\r"] {
        let file = format!("<testsuite><testcase><failure>{end}first{end}second</failure></testcase></testsuite>");
        let case = of_files(&[file.as_bytes()]).0.remove(0);
        assert_eq!((&*case.message, &*case.details), ("first", "first\nsecond"));
    }
}

/// `tests/web/reports/record.sh` recorded these reports. The states are those that each runner printed.
#[test]
fn disabled_and_repeated_tests_count_as_their_runners_say() {
    for (runner, expected) in [
        ("googletest", "DISABLED_Off Skipped, Passes Passed, Reads Passed, Waits Skipped"),
        ("ctest", "fails Failed, off Skipped, passes Passed, unbuilt Failed, waits Skipped"),
        ("go-repeated", "TestFails Failed, TestPasses Passed, TestWavers Flaky, [build failed] Failed"),
        ("node", "db Failed, later Skipped, works Failed, works Passed"),
        (
            "pytest-reruns",
            "test_broken Failed, test_fails Failed, test_fails_twice Failed, test_passes Passed, test_wavers Flaky",
        ),
    ] {
        let report =
            std::fs::read(format!("{}/../tests/web/reports/{runner}.xml", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let (cases, _) = of_files(&[&report]);
        let mut states: Vec<_> = cases.iter().map(|it| format!("{} {:?}", it.name, it.state)).collect();
        states.sort();
        assert_eq!(states.join(", "), expected, "{runner}");
        assert!(cases.iter().all(|it| it.state != TestState::Failed || !it.message.is_empty()), "{cases:?}");
    }
}

#[test]
fn a_failure_outside_a_test_case_is_a_failed_test() {
    let report = br#"<testsuites>
        <testsuite name="a" errors="1"><error message="no db">trace</error><testcase name="t"/></testsuite>
        <testsuite name="b" errors="1"><system-err>crashed</system-err></testsuite>
        <testsuite name="c" errors="0"/>
    </testsuites>"#;
    let lines: Vec<_> =
        of_files(&[report]).0.iter().map(|it| format!("{} {:?} {}", it.suite, it.state, it.message)).collect();
    assert_eq!(lines, ["a Failed no db", "b Failed crashed", "a Passed "]);
}
