//! Expands a matrix into its instances. The same rules apply to lists in the pipeline file and to lists that a step has
//! computed.

use indexmap::{IndexMap, IndexSet};

use super::limits::{INSTANCE_CHARS_MAX, MATRIX_VALUE_BYTES_MAX, STEPS_MAX};

/// The values of one instance, in the order of the file. Empty without a matrix.
pub type Values = IndexMap<String, String>;

/// The maximum number of entries in `include` and in `exclude`. Each entry is compared with every instance.
pub(super) const ADJUSTMENTS_MAX: usize = 256;

/// A matrix value that is longer than this is shortened in instance names.
const SHOWN_CHARS_MAX: usize = 100;

/// The longest file name that Linux accepts.
const DIR_BYTES_MAX: usize = 255;

/// The number of hash digits (hex) that tell shortened strings apart. With 10,000 instances, a collision occurs in one
/// of five million matrices.
const MARK_CHARS: usize = 12;

/// The name of an instance, such as `test[cc=gcc,opt=2]`.
pub(super) fn instance_name(step: &str, values: &Values) -> String {
    if values.is_empty() {
        return step.to_owned();
    }
    let values: Vec<_> = values.iter().map(|(key, value)| format!("{key}={}", shown(value, SHOWN_CHARS_MAX))).collect();
    let room = INSTANCE_CHARS_MAX.saturating_sub(step.chars().count() + "[]".len());
    format!("{step}[{}]", shown(&values.join(","), room))
}

/// Returns the text unchanged if it is a single line that fits. Otherwise returns its beginning, `…` and a hash of the
/// whole text.
fn shown(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max && !text.contains(char::is_control) {
        return text.to_owned();
    }
    let kept = text.chars().take_while(|c| !c.is_control()).take(chars_max.saturating_sub(1 + MARK_CHARS));
    kept.collect::<String>() + &mark(text)
}

fn mark(text: &str) -> String {
    format!("…{}", &blake3::hash(text.as_bytes()).to_hex()[..MARK_CHARS])
}

/// The name of the subdirectory for one matrix instance's outputs, such as `cc=gcc,opt=2`.
pub fn instance_dir(instance: &str) -> String {
    let values = instance.split_once('[').and_then(|(_, values)| values.strip_suffix(']'));
    let dir = match values.unwrap_or(instance) {
        "" => "%5B%5D".to_owned(),
        dots @ ("." | "..") => dots.replace('.', "%2E"),
        values => values.replace('%', "%25").replace('/', "%2F"),
    };
    if dir.len() <= DIR_BYTES_MAX {
        return dir;
    }
    let mark = mark(&dir);
    dir[..dir.floor_char_boundary(DIR_BYTES_MAX - mark.len())].to_owned() + &mark
}

/// The directory under `target` that receives one instance's outputs, when a step takes the outputs of a whole matrix
/// as inputs.
pub fn instance_target(target: &str, instance: &str) -> String {
    format!("{}/{}", target.trim_end_matches('/'), instance_dir(instance))
}

pub(super) fn check_value(value: &str) -> Result<(), String> {
    match value.len() {
        ..=MATRIX_VALUE_BYTES_MAX => Ok(()),
        bytes => Err(format!("a matrix value has {bytes} bytes, the limit is {MATRIX_VALUE_BYTES_MAX}")),
    }
}

/// Turns each value of a matrix key into the key-value pair that an instance gets.
pub(super) fn choices(key: &str, values: &[String]) -> Vec<Values> {
    values.iter().map(|value| Values::from([(key.to_owned(), value.clone())])).collect()
}

/// Returns every combination that `exclude` does not match, with the last key changing fastest. Each entry of `include`
/// then adds its extra values to the combinations that it matches. An entry that matches none becomes an instance of
/// its own.
///
/// `inherit` adds the matrix values of the step's parent. It is applied before the combinations are compared with
/// `include` and `exclude`.
pub(super) fn instances(
    step: &str,
    axes: &IndexMap<String, Vec<Values>>,
    include: &[Values],
    exclude: &[Values],
    inherit: impl Fn(Vec<Values>) -> Vec<Values>,
) -> Result<Vec<Values>, String> {
    let count = axes.values().try_fold(1_usize, |count, values| count.checked_mul(values.len()));
    if count.is_none_or(|count| count > STEPS_MAX) {
        let product = axes.values().map(|values| values.len().to_string()).collect::<Vec<_>>().join(" × ");
        return Err(format!("the matrix of `{step}` has {product} combinations, the limit is {STEPS_MAX}"));
    }
    let mut all = if count == Some(0) { Vec::new() } else { vec![Values::new()] };
    for choices in axes.values() {
        let with = |instance: &Values, choice: &Values| instance.clone().into_iter().chain(choice.clone()).collect();
        all = all.iter().flat_map(|instance| choices.iter().map(|choice| with(instance, choice))).collect();
    }
    let mut all = inherit(all);
    let matches = |instance: &Values, entry: &Values| entry.iter().all(|(key, value)| instance.get(key) == Some(value));
    all.retain(|instance| !instance.is_empty() && !exclude.iter().any(|entry| matches(instance, entry)));
    // The number of original keys in each instance. Values that `include` adds come after those keys, and later
    // `include` entries may replace them.
    let fixed: Vec<usize> = all.iter().map(Values::len).collect();
    let mut added = Vec::new();
    for entry in include {
        let agrees = |(instance, fixed): &(&mut Values, &usize)| {
            entry
                .iter()
                .all(|(key, value)| instance.get_full(key).is_none_or(|(at, _, own)| at >= **fixed || own == value))
        };
        let mut agreeing = all.iter_mut().zip(&fixed).filter(agrees).peekable();
        if agreeing.peek().is_some() {
            agreeing.for_each(|(instance, _)| instance.extend(entry.clone()));
        } else {
            let mut own = entry.clone();
            own.sort_by_key(|key, _| axes.get_index_of(key).unwrap_or(usize::MAX));
            added.push(own);
        }
    }
    all.extend(inherit(added));
    let mut names = IndexSet::new();
    match all.iter().map(|values| instance_name(step, values)).find(|name| !names.insert(name.clone())) {
        Some(twice) => Err(format!("the matrix has `{twice}` twice")),
        None => Ok(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Vec<Values> {
        let pair = |pair: &str| pair.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        text.split_whitespace().map(|entry| entry.split(',').filter_map(pair).collect()).collect()
    }

    fn names(include: &str, exclude: &str) -> Result<String, String> {
        let axis = |key: &str, values: [&str; 2]| (key.to_owned(), choices(key, &values.map(str::to_owned)));
        let axes = [axis("os", ["a", "b"]), axis("v", ["1", "2"])].into_iter().collect();
        let all = instances("", &axes, &entries(include), &entries(exclude), |own| own)?;
        Ok(all.iter().map(|values| instance_name("", values)).collect())
    }

    #[test]
    fn exclude_removes_and_include_extends_or_adds() {
        assert_eq!(names("", "os=b,v=1").unwrap(), "[os=a,v=1][os=a,v=2][os=b,v=2]");
        assert_eq!(names("v=2,new=yes", "os=b").unwrap(), "[os=a,v=1][os=a,v=2,new=yes]");
        assert_eq!(names("v=3,os=c", "v=1 os=a").unwrap(), "[os=b,v=2][os=c,v=3]");
        assert_eq!(names("os=c os=c", "").unwrap_err(), "the matrix has `[os=c]` twice");
    }

    #[test]
    fn any_values_give_a_name_and_a_directory_of_their_own_that_fit() {
        let name = |values: &[&str]| {
            instance_name("t", &values.iter().enumerate().map(|(n, it)| (format!("k{n}"), (*it).to_owned())).collect())
        };
        assert_eq!(name(&["test[1]", "a,b"]), "t[k0=test[1],k1=a,b]");
        let long = "x".repeat(99);
        let wide = "ü/".repeat(50);
        let both = |last: &str| {
            let text = format!("{long}{long}{last}");
            let lines = format!("a\n{last}");
            [name(&[&text]), name(&[&lines]), name(&[&long, &long, &long, last]), name(&[&wide, &wide, last])]
        };
        for (one, other) in both("1").into_iter().zip(both("2")) {
            assert_eq!(crate::limits::instance_name(&one), Ok(()));
            assert!(instance_dir(&one) != instance_dir(&other) && instance_dir(&one).len() <= 255, "{one}");
        }
    }

    #[test]
    fn an_instance_has_one_directory() {
        assert_eq!(instance_dir("test[dir=../a,v=1]"), "dir=..%2Fa,v=1");
        assert_eq!(
            ["x[a=%2F]", "x[..]", "x[.]", "..", "x[]"].map(instance_dir),
            ["a=%252F", "%2E%2E", "%2E", "%2E%2E", "%5B%5D"]
        );
    }
}
