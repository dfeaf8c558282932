use bollard::models::ContainerCreateBody;
use serde_json::{Value, json};

use super::{is_set, only, read};

/// The body as the routes see it, or the message with which it is refused.
fn create(json: &str) -> Result<Value, String> {
    let body = read::<ContainerCreateBody>(json.as_bytes(), "name authConfig");
    body.map(|body| json!(body)).map_err(|error| error.to_string())
}

#[test]
fn fields_have_any_letter_case_but_the_keys_of_a_map_keep_theirs() {
    let read = create(r#"{"image": "a", "HOSTCONFIG": {"memory": 5}, "labels": {"Key": "1", "key": "2"}}"#);
    let expected = json!({ "Image": "a", "HostConfig": { "Memory": 5 }, "Labels": { "Key": "1", "key": "2" } });
    assert_eq!(read.unwrap(), expected);
}

#[test]
fn repeated_objects_are_merged_and_otherwise_the_last_value_that_is_not_null_counts() {
    let read = create(
        r#"{"Image": "a", "image": "b", "IMAGE": null,
            "HostConfig": {"Memory": 1, "Init": true}, "hostconfig": {"memory": 2}}"#,
    );
    assert_eq!(read.unwrap(), json!({ "Image": "b", "HostConfig": { "Memory": 2, "Init": true } }));
}

#[test]
fn an_empty_body_is_an_empty_object() {
    assert_eq!(create("").unwrap(), json!({}));
    assert_eq!(create(r#"{"Image": null}"#).unwrap(), json!({}));
}

#[test]
fn a_string_stands_for_a_list_and_null_for_an_empty_string() {
    let read = create(r#"{"Cmd": "ls -l", "Env": ["A=1", null], "Labels": {"a": null}}"#);
    assert_eq!(read.unwrap(), json!({ "Cmd": ["ls -l"], "Env": ["A=1", ""], "Labels": { "a": "" } }));
}

#[test]
fn an_unknown_key_is_refused_by_its_path_unless_it_is_empty() {
    assert_eq!(create(r#"{"Colour": "red"}"#).unwrap_err(), "Longshore does not serve `Colour`");
    let nested = create(r#"{"hostconfig": {"Mounts": [{"Colour": 1}]}}"#);
    assert_eq!(nested.unwrap_err(), "Longshore does not serve `HostConfig.Mounts.Colour`");
    assert_eq!(create(r#"{"Colour": "", "Shape": null}"#).unwrap(), json!({}));
}

#[test]
fn the_keys_of_client_libraries_are_skipped_only_at_the_top() {
    assert_eq!(create(r#"{"Name": "a", "authconfig": {"user": "b"}}"#).unwrap(), json!({}));
    assert_eq!(create(r#"{"HostConfig": {"name": "a"}}"#).unwrap_err(), "Longshore does not serve `HostConfig.name`");
}

#[test]
fn a_value_of_the_wrong_type_is_refused_with_its_path() {
    let number = create(r#"{"HostConfig": {"Memory": "much"}}"#).unwrap_err();
    assert_eq!(number, r#"invalid JSON at `HostConfig.Memory`: invalid type: string "much", expected i64"#);
    let object = create(r#"{"HostConfig": 1}"#).unwrap_err();
    assert_eq!(object, "invalid JSON at `HostConfig`: invalid type: integer `1`, expected an object");
    let variant = create(r#"{"HostConfig": {"Isolation": "total"}}"#).unwrap_err();
    assert!(variant.starts_with("invalid JSON at `HostConfig.Isolation`: unknown variant `total`"), "{variant}");
}

#[test]
fn zeros_and_empty_values_are_not_set() {
    for value in json!([null, false, 0, 0.0, "", [], {}]).as_array().unwrap() {
        assert!(!is_set(value), "{value}");
    }
    for value in json!([true, -1, 0.5, "0", [0], { "a": 0 }]).as_array().unwrap() {
        assert!(is_set(value), "{value}");
    }
}

#[test]
fn a_field_that_is_set_must_be_served() {
    let object = json!({ "A": 1, "B": 2, "C": 0 });
    only(&object, "A B").unwrap();
    assert_eq!(only(&object, "A C").unwrap_err().to_string(), "Longshore does not serve `B`");
}
