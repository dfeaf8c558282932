//! The instances of a matrix: the same rules when a file is read and when a step has computed a list.

use indexmap::{IndexMap, IndexSet};

use super::limits::{MATRIX_VALUE_CHARS_MAX, STEPS_MAX};

/// The values of one instance, in the order of the file. Empty without a matrix.
pub type Values = IndexMap<String, String>;

/// Most entries of `include` and of `exclude`: each is compared with every instance.
pub(super) const ADJUSTMENTS_MAX: usize = 256;

/// `test[cc=gcc,opt=2]`.
pub(super) fn instance_name(step: &str, values: &Values) -> String {
    if values.is_empty() {
        return step.to_owned();
    }
    let values: Vec<_> = values.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!("{step}[{}]", values.join(","))
}

/// The directory in which the outputs of one instance are kept apart from the others': `cc=gcc,opt=2`.
pub fn instance_dir(instance: &str) -> String {
    let values = instance.split_once('[').and_then(|(_, values)| values.strip_suffix(']'));
    match values.unwrap_or(instance) {
        "" => "%5B%5D".to_owned(),
        dots @ ("." | "..") => dots.replace('.', "%2E"),
        values => values.replace('%', "%25").replace('/', "%2F"),
    }
}

/// Where one instance's outputs are put when a step takes those of a whole matrix into `target`.
pub(crate) fn instance_target(target: &str, instance: &str) -> String {
    format!("{}/{}", target.trim_end_matches('/'), instance_dir(instance))
}

/// In a step's name, commas and brackets separate the values.
pub(super) fn check_value(value: &str) -> Result<(), String> {
    let fits = value.chars().count() <= MATRIX_VALUE_CHARS_MAX
        && !value.contains(|c: char| c.is_control() || matches!(c, ',' | '[' | ']'));
    if fits {
        return Ok(());
    }
    Err(format!(
        "a matrix value is part of the step's name, so it has at most {MATRIX_VALUE_CHARS_MAX} characters and no `,`, \
         `[`, `]` or line breaks"
    ))
}

/// Every combination that `exclude` does not match; the last name changes fastest. Then each entry of `include` adds
/// its other values to the combinations that agree with it, or is an instance of its own if none does.
///
/// `inherit` joins values with those of the step's parent, before they are compared with any entry.
pub(super) fn instances(
    step: &str,
    axes: &IndexMap<String, Vec<String>>,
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
    for (key, values) in axes {
        let with = |instance: &Values, value: &String| {
            instance.clone().into_iter().chain([(key.clone(), value.clone())]).collect()
        };
        all = all.iter().flat_map(|instance| values.iter().map(|value| with(instance, value))).collect();
    }
    let mut all = inherit(all);
    let matches = |instance: &Values, entry: &Values| entry.iter().all(|(key, value)| instance.get(key) == Some(value));
    all.retain(|instance| !instance.is_empty() && !exclude.iter().any(|entry| matches(instance, entry)));
    // What entries add comes after this many names, and later entries may replace it.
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
        let axis = |key: &str, values: [&str; 2]| (key.to_owned(), values.map(str::to_owned).to_vec());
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
    fn an_instance_has_one_directory() {
        assert_eq!(instance_dir("test[dir=../a,v=1]"), "dir=..%2Fa,v=1");
        assert_eq!(
            ["x[a=%2F]", "x[..]", "x[.]", "..", "x[]"].map(instance_dir),
            ["a=%252F", "%2E%2E", "%2E", "%2E%2E", "%5B%5D"]
        );
    }
}
