//! Reads the JSON of a request as Go's decoder does, but drops nothing in silence.
//!
//! The name of a field can have any letter case, whereas the keys of a map stay as they are. If a key is repeated, its
//! objects are merged, and otherwise the last value counts. [`read`] refuses the keys that the API's type lacks, and
//! [`only`] refuses the fields of that type that no code here reads.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize as _, Deserializer, forward_to_deserialize_any};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::{Error, Result};

type Parsed<T> = serde_json::Result<T>;

/// `of_clients` has the top-level keys that client libraries send for their own use, and that an Engine never reads.
pub(crate) fn read<T: DeserializeOwned>(json: &[u8], of_clients: &str) -> Result<T> {
    let whole = serde_json::from_slice(if json.is_empty() { b"{}" } else { json }).map_err(Error::invalid)?;
    T::deserialize(Reader::new(String::new(), vec![whole], of_clients)).map_err(Error::invalid)
}

/// Refuses each field of an object that is set, unless `served` has its name.
pub(crate) fn only(object: &Value, served: &str) -> Result<()> {
    let mut set = object.as_object().into_iter().flatten().filter(|(_, value)| is_set(value));
    let other = set.find(|(key, _)| served.split_whitespace().all(|name| name != *key));
    other.map_or(Ok(()), |(key, _)| Err(refusal(key, "")))
}

pub(crate) fn refusal(what: &str, hint: &str) -> Error {
    Error::invalid(format!("Longshore does not serve `{what}`{hint}"))
}

/// Clients send zeros and empty values for what the user has not set.
pub(crate) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(all) => !all.is_empty(),
        Value::Object(all) => !all.is_empty(),
    }
}

/// The values that a body has at one path.
struct Reader<'a> {
    path: String,
    /// INVARIANT: none is `null`, which Go skips.
    values: Vec<&'a RawValue>,
    of_clients: &'a str,
}

impl<'a> Reader<'a> {
    fn new(path: String, mut values: Vec<&'a RawValue>, of_clients: &'a str) -> Self {
        values.retain(|value| value.get() != "null");
        Self { path, values, of_clients }
    }

    fn below(&self, key: &str, values: Vec<&'a RawValue>) -> Self {
        Self::new(if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }, values, "")
    }

    fn last(&self) -> &'a RawValue {
        self.values.last().copied().unwrap_or(RawValue::NULL)
    }

    fn located(&self, error: &serde_json::Error) -> serde_json::Error {
        let text = error.to_string();
        let reason = text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason);
        serde_json::Error::custom(format!("invalid JSON at `{}`: {reason}", self.path))
    }

    /// Visits the members of all objects. `name_of` returns the key under which a member counts, if it counts.
    fn visit_members<V: Visitor<'a>>(
        &self,
        visitor: V,
        name_of: impl Fn(String, &RawValue) -> Parsed<Option<String>>,
    ) -> Parsed<V::Value> {
        let mut merged = BTreeMap::<String, Vec<_>>::new();
        for object in &self.values {
            for (key, value) in object.deserialize_map(Members).map_err(|error| self.located(&error))? {
                if let Some(name) = name_of(key, value)? {
                    merged.entry(name).or_default().push(value);
                }
            }
        }
        let members = merged.into_iter().map(|(key, values)| (key.clone(), self.below(&key, values)));
        visitor.visit_map(MapDeserializer::new(members))
    }
}

impl<'a> Deserializer<'a> for Reader<'a> {
    type Error = serde_json::Error;

    fn deserialize_struct<V: Visitor<'a>>(self, _: &str, fields: &[&str], visitor: V) -> Parsed<V::Value> {
        self.visit_members(visitor, |key, value| {
            let is_meant = |name: &str| name.eq_ignore_ascii_case(&key);
            let field = fields.iter().find(|field| is_meant(field));
            if field.is_none()
                && !self.of_clients.split_whitespace().any(is_meant)
                && is_set(&Value::deserialize(value)?)
            {
                return Err(Self::Error::custom(refusal(&self.below(&key, Vec::new()).path, "")));
            }
            Ok(field.map(ToString::to_string))
        })
    }

    fn deserialize_map<V: Visitor<'a>>(self, visitor: V) -> Parsed<V::Value> {
        self.visit_members(visitor, |key, _| Ok(Some(key)))
    }

    /// Docker takes a single string for a list such as `Cmd`.
    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Parsed<V::Value> {
        let last = self.last();
        let items = if last.get().starts_with('"') { Ok(vec![last]) } else { Vec::deserialize(last) };
        let items = items.map_err(|error| self.located(&error))?.into_iter();
        visitor.visit_seq(SeqDeserializer::new(items.map(|item| Self::new(self.path.clone(), vec![item], ""))))
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Parsed<V::Value> {
        if self.values.is_empty() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_string<V: Visitor<'a>>(self, visitor: V) -> Parsed<V::Value> {
        if self.values.is_empty() { visitor.visit_str("") } else { self.deserialize_any(visitor) }
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Parsed<V::Value> {
        self.last().deserialize_enum(name, variants, visitor).map_err(|error| self.located(&error))
    }

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Parsed<V::Value> {
        self.last().deserialize_any(visitor).map_err(|error| self.located(&error))
    }

    forward_to_deserialize_any! {
        <V: Visitor<'a>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct tuple
        tuple_struct identifier ignored_any
    }
}

impl<'a> IntoDeserializer<'a, serde_json::Error> for Reader<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Lists the members of an object in their order, with any repeated keys.
struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> std::result::Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests;
