//! The string types of a pipeline file, and the types for values that can be written in a short form or as a mapping.

use std::borrow::Cow;
use std::marker::PhantomData;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer};
use serde_json::json;

/// A string. Numbers and booleans are taken as they are written: `3.10` stays `3.10`.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Scalar(pub(crate) String);

impl JsonSchema for Scalar {
    fn schema_name() -> Cow<'static, str> {
        "Scalar".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schemars::json_schema!({ "type": ["string", "number", "boolean"] })
    }
}

/// A duration with units.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct DurationText(pub(crate) String);

impl JsonSchema for DurationText {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let parts = ["d", "h", "m", "s", "ms"].map(|unit| format!("([0-9]+([.][0-9]+)?{unit})?"));
        schemars::json_schema!({
            "type": "string",
            "pattern": format!("^(?=[0-9]){}$", parts.concat()),
            "examples": ["90s", "10m", "1h30m"],
        })
    }
}

/// A size with a unit. Only the schema needs this type, because every size is [`Templated`].
#[derive(Debug)]
pub(crate) struct SizeText;

impl JsonSchema for SizeText {
    fn schema_name() -> Cow<'static, str> {
        "Size".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schemars::json_schema!({
            "type": "string",
            "pattern": "^[0-9]+(KiB|MiB|GiB)$",
            "examples": ["512MiB", "2GiB"],
        })
    }
}

/// The JSON schema pattern that matches a string containing a template.
pub(crate) const TEMPLATE_PATTERN: &str = r"\$\{\{";

/// A value that is written either as a literal (a number, boolean, size or duration) or as a template that evaluates to
/// one. Both are kept as a string.
#[derive(Debug)]
pub(crate) struct Templated<T> {
    pub(crate) text: String,
    kind: PhantomData<T>,
}

impl<'de, T> Deserialize<'de> for Templated<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::String(text) => text,
            other @ (serde_json::Value::Number(_) | serde_json::Value::Bool(_)) => other.to_string(),
            _ => return Err(serde::de::Error::custom("expected a scalar")),
        };
        Ok(Self { text, kind: PhantomData })
    }
}

impl<T: JsonSchema> JsonSchema for Templated<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("{}OrTemplate", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = T::json_schema(generator);
        let pattern = if let Some(own) = schema.get("pattern").and_then(|own| own.as_str()) {
            format!("{own}|{TEMPLATE_PATTERN}")
        } else {
            schema.insert("type".to_owned(), json!([schema.get("type"), "string"]));
            TEMPLATE_PATTERN.to_owned()
        };
        schema.insert("pattern".to_owned(), json!(pattern));
        schema
    }
}

/// A value that can be written in a short form `S`, or in a long form `L` that is a mapping or a list.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum Either<S, L> {
    Short(S),
    Long(L),
}

/// The schema of `L`, extended with the types of `S`, because [`shape`](crate::file::shape) does not support `anyOf`.
impl<S: JsonSchema, L: JsonSchema> JsonSchema for Either<S, L> {
    fn schema_name() -> Cow<'static, str> {
        format!("{}Or{}", S::schema_name(), L::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let short = S::json_schema(generator);
        let mut long = L::json_schema(generator);
        let types = [&short, &long].into_iter().filter_map(|schema| schema.get("type"));
        let types: Vec<_> =
            types.flat_map(|kind| kind.as_array().cloned().unwrap_or_else(|| vec![kind.clone()])).collect();
        long.insert("type".to_owned(), json!(types));
        if let Some(values) = short.get("additionalProperties") {
            long.insert("additionalProperties".to_owned(), values.clone());
        }
        long
    }
}

/// Marks a schema whose key may be written without a value.
pub(crate) const MAY_BE_EMPTY: &str = "x-may-be-empty";

/// `true`, `false`, or a mapping `T`. A key without a value is `true`.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Switch<T>(Either<bool, T>);

impl<T> Switch<T> {
    pub(crate) fn is_on(switch: Option<&Self>) -> bool {
        !matches!(switch, None | Some(Self(Either::Short(false))))
    }
}

impl<T: JsonSchema> JsonSchema for Switch<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("SwitchOr{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = Either::<bool, T>::json_schema(generator);
        schema.insert(MAY_BE_EMPTY.to_owned(), true.into());
        schema
    }
}
