//! Divides a list of tests into parts of about equal duration.
//!
//! INVARIANT: the result depends only on the set of names and on the durations, so all parts agree on it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A list names files where a report names modules.
const EXTENSIONS: [&str; 14] =
    ["py", "js", "jsx", "cjs", "mjs", "ts", "tsx", "rb", "php", "java", "kt", "scala", "rs", "sh"];

/// A test of an earlier run: its suite, its name and its milliseconds.
pub(super) type Measured = (String, String, u64);

/// One part's tests.
pub(super) struct Share<'a> {
    /// In the order of the list.
    pub(super) names: Vec<&'a str>,
    /// How many different names the list has, and how many of them have no duration.
    pub(super) listed: usize,
    pub(super) unknown: usize,
    /// The checksum of the whole list's set of names.
    pub(super) checksum: u64,
}

/// Gives each test, the longest first, to the part with the least work. `part` counts from 1.
pub(super) fn share<'a>(listed: &[&'a str], measured: &[Measured], part: usize, parts: usize) -> Share<'a> {
    let names: BTreeSet<&str> = listed.iter().copied().collect();
    let known = durations(&names, measured);
    let mean = known.values().sum::<u128>().checked_div(known.len() as u128).unwrap_or(1);
    let longest_first: BTreeSet<_> =
        names.iter().map(|name| (Reverse(*known.get(name).unwrap_or(&mean)), *name)).collect();
    let mut loads = vec![0_u128; parts];
    let mut own = BTreeSet::new();
    for (Reverse(ms), name) in longest_first {
        let Some((load, lightest)) = loads.iter_mut().zip(1..).min() else { break };
        *load += ms;
        own.extend((part == lightest).then_some(name));
    }
    let in_order = listed.iter().copied().filter(|name| own.remove(name));
    Share {
        names: in_order.collect(),
        listed: names.len(),
        unknown: names.len() - known.len(),
        checksum: checksum(&names),
    }
}

/// FNV-1a. The standard library's hasher may differ between the versions of two workers.
fn checksum(names: &BTreeSet<&str>) -> u64 {
    let bytes = names.iter().flat_map(|name| name.bytes().chain(*b"\n"));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Adds each measured test to the most specific name that covers it: the test itself, its class, file or package.
fn durations<'a>(names: &BTreeSet<&'a str>, measured: &[Measured]) -> BTreeMap<&'a str, u128> {
    let mut by_words = BTreeMap::new();
    for name in names {
        by_words.insert(words(name), *name);
        // A report may leave out leading directories, such as src/test/java.
        for (slash, _) in name.match_indices('/') {
            by_words.entry(words(&name[slash..])).or_insert(*name);
        }
    }
    let mut known = BTreeMap::new();
    for (suite, test, ms) in measured {
        let whole = [words(suite), words(test)].concat();
        // A list may also name a test without its suite.
        let alone = words(test);
        // A report's class is dropped if it only repeats the test's name, as for `test_a.py::test_a`.
        let twice = alone.repeat(2);
        let spellings = (1..=whole.len()).map(|length| &whole[..length]).chain([&alone[..], &twice[..]]);
        let covering = spellings.filter_map(|words| Some((words.len(), by_words.get(words)?)));
        if let Some((_, name)) = covering.max() {
            // Even a test that is reported with 0 ms takes time.
            *known.entry(*name).or_default() += u128::from(*ms) + 1;
        }
    }
    known
}

fn words(name: &str) -> Vec<&str> {
    name.split(['/', '.', ':', '#', ' ']).filter(|word| !word.is_empty() && !EXTENSIONS.contains(word)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_names_are_found_in_reports() {
        for (listed, suite, test) in [
            ("tests/test_a.py::TestB::test_c[1/2]", "tests.test_a.TestB", "test_c[1/2]"),
            ("./tests/test_a.py", "tests.test_a.TestB", "test_c"),
            ("example.org/app/db", "example.org/app/db", "TestOpen"),
            ("src/test/java/org/PortTest.java", "org.PortTest", "opens"),
            ("test_a.py::test_a", "pytest", "test_a"),
            ("parse::tests::empty", "app", "parse::tests::empty"),
        ] {
            let names = [listed, "example.org/app", "tests/test_ab.py"].into();
            assert_eq!(durations(&names, &[(suite.into(), test.into(), 9)]), [(listed, 10)].into());
        }
    }

    #[test]
    fn each_name_is_in_one_part_whatever_the_order_of_the_list() {
        let mut listed = ["a", "b", "new", "c", "a", "newer"];
        let measured =
            [("a", 50), ("b", 5), ("c", 5), ("gone", u64::MAX)].map(|(name, ms)| (String::new(), name.into(), ms));
        for parts in 1..8 {
            let mut all = Vec::new();
            for part in 1..=parts {
                listed.rotate_left(1);
                all.extend(share(&listed, &measured, part, parts).names);
            }
            all.sort_unstable();
            assert_eq!(all, ["a", "b", "c", "new", "newer"]);
        }
        assert_eq!(share(&listed, &measured, 1, 2).names, ["a"]);
    }
}
