//! Finds out whether the entries of a file's one JSON object are rows or columns. The structure alone does not tell,
//! because in both cases each entry can be an object.

use longshore_pipeline::{Entries, ForEach, json_members};

/// If an entry of the file's JSON object is not itself an object, its value is put into a row field with this name.
pub(super) const VALUE_FIELD: &str = "value";

/// If the pipeline sets no `key`, the name of each entry in the file's JSON object is put into this row field.
const NAME_FIELD: &str = "key";

/// How many entries are examined, and how many names in each entry.
const SAMPLE: usize = 200;

pub(super) fn name_field(for_each: &ForEach) -> &str {
    for_each.key.as_deref().unwrap_or(NAME_FIELD)
}

/// Guesses whether the object's entries are rows or columns. Returns `None` if neither the file nor the fields that the
/// pipeline uses reveal the orientation.
pub(super) fn find(object: &str, for_each: &ForEach) -> Option<Entries> {
    let entries: Vec<(String, &str)> = json_members(object).take(SAMPLE).collect();
    let (_, first) = *entries.first()?;
    let has_wanted = |object: &str| {
        let wanted = || for_each.key.iter().chain(&for_each.fields);
        json_members(object)
            .any(|(name, _)| wanted().any(|path| *path == name || path.split('.').next() == Some(&name)))
    };
    let outer = names(object);
    if !entries.iter().all(|(_, value)| value.starts_with('{')) {
        // Treat the entry names as row keys if they all look like ids, or if the pipeline uses `samples` or the field
        // `value`. Names such as `x1` and `x2` may be the fields of a single row.
        let is_keyed = outer.len() > 1 && outer.iter().all(|name| is_id(name));
        let is_expected = for_each.layout.samples || for_each.fields.iter().any(|field| field == VALUE_FIELD);
        return ((is_keyed || (is_expected && outer.len() > 1)) && !has_wanted(object)).then_some(Entries::Rows);
    }
    let inner = names(first);
    let is_table = entries.iter().all(|(_, value)| names(value) == inner);
    let are_integers = |names: &[String]| names.iter().all(|name| is_integer(name));
    if is_table && are_integers(&inner) && !are_integers(&outer) {
        return Some(Entries::Columns);
    }
    if has_wanted(object) && !has_wanted(first) {
        return is_table.then_some(Entries::Columns);
    }
    let has_digit = |name: &String| name.contains(|c: char| c.is_ascii_digit());
    let shares_field = |name: &String| entries.iter().all(|(_, value)| names(value).contains(name));
    let are_rows = (has_wanted(first) && !has_wanted(object))
        || entries.iter().all(|(name, value)| is_named_within(name, value))
        || (outer.len() > 1 && outer.iter().all(|name| is_id(name)) && !inner.iter().all(has_digit))
        || (!is_table && inner.first().is_some_and(|name| !has_digit(name) && shares_field(name)));
    are_rows.then_some(Entries::Rows)
}

/// Whether any field of `object` has the value `name`. For example, each SWE-bench prediction repeats its name in the
/// field `instance_id`.
pub(super) fn is_named_within(name: &str, object: &str) -> bool {
    json_members(object).any(|(_, value)| serde_json::from_str::<String>(value).is_ok_and(|text| text == name))
}

/// Whether this is an object whose names are integers, like a column that pandas has written.
pub(super) fn is_numbered(json: &str) -> bool {
    json.starts_with('{') && names(json).iter().all(|name| is_integer(name))
}

pub(super) fn is_integer(name: &str) -> bool {
    name.parse::<i64>().is_ok_and(|number| number.to_string() == name)
}

/// Whether a name looks like a row id (such as `HumanEval/3`, `17` or a hash) rather than a field name.
fn is_id(name: &str) -> bool {
    let digits = name.bytes().filter(u8::is_ascii_digit).count();
    is_integer(name) || digits > 4 || (digits > 0 && name.contains(['/', '-']))
}

fn names(object: &str) -> Vec<String> {
    json_members(object).take(SAMPLE).map(|(name, _)| name).collect()
}
