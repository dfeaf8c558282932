//! Walks through a JSON object or list without building it in memory: a row may have millions of members.

use serde_json::value::RawValue;

/// The name and the JSON of each member of a valid object, in order and including duplicate names. Yields nothing if
/// the input is not an object.
pub fn json_members(object: &str) -> impl Iterator<Item = (String, &str)> {
    let mut parts = parts(object.strip_prefix('{').unwrap_or_default());
    std::iter::from_fn(move || {
        let name = parts.next()?;
        // If a name cannot be decoded because it has half a surrogate pair, use it with its escapes left in.
        let name = serde_json::from_str(name).unwrap_or_else(|_| name.trim_matches('"').to_owned());
        Some((name, parts.next()?))
    })
}

/// The JSON of each item of a valid list. Yields nothing if the input is not a list.
pub fn json_items(list: &str) -> impl Iterator<Item = &str> {
    parts(list.strip_prefix('[').unwrap_or_default())
}

/// Splits the inside of a JSON object or list at its top-level commas and colons, up to the closing bracket.
fn parts(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
        let value = values.next()?.ok()?;
        rest = rest[values.byte_offset()..].trim_start().strip_prefix([',', ':']).unwrap_or_default();
        Some(value.get())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_and_items_stay_as_they_are_written() {
        let members = json_members(r#"{"a":1.10, "\u0061" : [1e400,{"b":"}"}],"c":null}"#);
        let members: Vec<_> = members.map(|(name, json)| format!("{name}={json}")).collect();
        assert_eq!(members, ["a=1.10", r#"a=[1e400,{"b":"}"}]"#, "c=null"]);
        assert!(json_items("[1,[],true]").eq(["1", "[]", "true"]));
        assert_eq!(json_members("{}").count() + json_members("[1,2]").count() + json_items("[]").count(), 0);
    }
}
