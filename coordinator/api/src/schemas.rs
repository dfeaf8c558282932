//! Simplifies the JSON schemas of our types, so that client generators understand them. The simplified schemas accept
//! the same values, with one exception: they do not require a log line to have exactly one of `text` and `base64`.

use serde_json::{Map, Value, json};

type Schemas = Map<String, Value>;

const REFERENCE: &str = "#/components/schemas/";

/// Turns string constants into an `enum`, and gives every object schema a name.
pub(crate) fn for_generators(mut derived: Schemas) -> Schemas {
    derived.values_mut().for_each(merge_alternative_fields);
    let mut all = Schemas::new();
    for (name, schema) in &derived {
        let mut schema = schema.clone();
        for key in ["oneOf", "anyOf"] {
            if let Some(Value::Array(choices)) = schema.get_mut(key) {
                join_words(choices);
                for choice in choices {
                    inline_reference(choice, &derived);
                    name_object(choice, &format!("{name}{}", variant_name(choice)), &mut all);
                }
            }
        }
        if let Some([words]) = schema.get("oneOf").and_then(Value::as_array).map(Vec::as_slice) {
            let about = [&schema, words].map(|it| it["description"].as_str().unwrap_or_default()).join("\n\n");
            schema = words.clone();
            schema["description"] = about.trim().into();
        }
        assert!(all.insert(name.clone(), schema).is_none(), "two schemas are called {name}");
    }
    all
}

/// Turns alternative fields, such as `text` or `base64`, into optional fields of one object.
fn merge_alternative_fields(schema: &mut Value) {
    let Some(keys) = schema.as_object_mut().filter(|keys| keys.contains_key("properties")) else { return };
    let choices = keys.shift_remove("oneOf").unwrap_or_default();
    for choice in choices.as_array().into_iter().flatten() {
        for (name, field) in choice["properties"].as_object().into_iter().flatten() {
            schema["properties"][name] = field.clone();
            schema["properties"][name]["description"] = choice["description"].as_str().unwrap_or_default().into();
        }
    }
}

/// Merges the choices that are string constants into one `enum`.
fn join_words(choices: &mut Vec<Value>) {
    let words: Vec<Value> = choices.extract_if(.., |choice| choice["const"].is_string()).collect();
    if !words.is_empty() {
        let text = |word: &Value, key| word[key].as_str().unwrap_or_default().to_owned();
        let about: Vec<_> =
            words.iter().map(|it| format!("- `{}`: {}", text(it, "const"), text(it, "description"))).collect();
        let words: Vec<_> = words.iter().map(|word| &word["const"]).collect();
        choices.insert(0, json!({ "type": "string", "enum": words, "description": about.join("\n") }));
    }
}

/// Inlines a `$ref` that has sibling fields, because client generators would ignore those fields.
fn inline_reference(choice: &mut Value, derived: &Schemas) {
    let Some(keys) = choice.as_object_mut().filter(|keys| keys.contains_key("properties")) else { return };
    let Some(Value::String(reference)) = keys.shift_remove("$ref") else { return };
    let other = &derived[reference.trim_start_matches(REFERENCE)];
    for (name, field) in other["properties"].as_object().into_iter().flatten() {
        choice["properties"][name] = field.clone();
    }
    if let (Some(required), Some(more)) = (choice["required"].as_array_mut(), other["required"].as_array()) {
        required.extend(more.iter().cloned());
    }
}

/// Names a variant after its tag, or otherwise after its first field.
fn variant_name(choice: &Value) -> String {
    let mut fields = choice["properties"].as_object().into_iter().flatten();
    let tag = fields.clone().find_map(|(_, field)| field["const"].as_str());
    capitalized(tag.or_else(|| Some(fields.next()?.0)).unwrap_or_default())
}

/// Moves an inline object schema into `all`, the map of named schemas. Objects nested in its fields are moved too.
fn name_object(schema: &mut Value, name: &str, all: &mut Schemas) {
    let Some(Value::Object(fields)) = schema.get_mut("properties") else { return };
    for field in fields.values_mut() {
        name_object(field, &format!("{name}Fields"), all);
    }
    let object = std::mem::replace(schema, json!({ "$ref": format!("{REFERENCE}{name}") }));
    assert!(all.insert(name.to_owned(), object).is_none(), "two schemas are called {name}");
}

/// Converts `timed_out` to `TimedOut`.
fn capitalized(word: &str) -> String {
    word.split('_')
        .filter_map(|part| part.split_at_checked(1))
        .map(|(first, rest)| first.to_uppercase() + rest)
        .collect()
}
