//! Assembles the columns of a Parquet file into JSON rows, using the file's schema and each entry's definition and
//! repetition levels.

use std::collections::BTreeSet;
use std::ops::Range;

use parquet::basic::{ConvertedType, Repetition};
use parquet::schema::types::Type;

use super::column::{Column, ENDS_EARLY, Levels};
use super::values::Decoded;
use crate::rows::error::{DEPTH_MAX, WHOLE_ROW_BYTES_MAX, too_large};

/// A field of the schema, with the fields nested in it.
pub(super) struct Node {
    shape: Shape,
    /// The columns that belong to this node. INVARIANT: there is at least one.
    columns: Range<usize>,
}

enum Shape {
    Value,
    /// An optional field. It is `null` if the entry's definition level is below `definition`.
    Optional {
        definition: i16,
        content: Box<Node>,
    },
    /// A struct's fields. Each name is already encoded as JSON and followed by a colon.
    Struct(Vec<(String, Node)>),
    /// A list, or a map if its item is a `MapEntry`. It holds the definition and repetition levels that mark the second
    /// and later items of the list.
    Repeated {
        levels: Levels,
        item: Box<Node>,
    },
    MapEntry {
        key: Box<Node>,
        value: Box<Node>,
    },
}

/// Where a field stands in the schema.
#[derive(Clone, Copy, Default)]
struct Place {
    levels: Levels,
    first_column: usize,
    /// How many objects and lists enclose the field.
    depth: usize,
}

impl Place {
    fn of_item(self) -> Self {
        let levels = Levels { definition: self.levels.definition + 1, repetition: self.levels.repetition + 1 };
        Self { levels, depth: self.depth + 1, ..self }
    }
}

impl Node {
    pub(super) fn of_schema(root: &Type) -> Decoded<Self> {
        Self::of_struct(root, Place::default())
    }

    /// Writes this node's part of the current row as JSON, and consumes the corresponding column entries.
    pub(super) fn write(&self, columns: &mut [Box<dyn Column>], out: &mut Vec<u8>) -> Decoded<()> {
        let first = self.columns.start;
        match &self.shape {
            Shape::Value => columns[first].write(out)?,
            Shape::Optional { definition, content } => {
                if self.skip_if_absent(*definition, columns)? {
                    out.extend_from_slice(b"null");
                } else {
                    content.write(columns, out)?;
                }
            }
            Shape::Struct(fields) => {
                for (at, (name, field)) in fields.iter().enumerate() {
                    out.push(if at == 0 { b'{' } else { b',' });
                    out.extend_from_slice(name.as_bytes());
                    field.write(columns, out)?;
                }
                out.push(b'}');
            }
            Shape::Repeated { levels, item } => {
                let [opening, closing] = if matches!(item.shape, Shape::MapEntry { .. }) { *b"{}" } else { *b"[]" };
                out.push(opening);
                if !self.skip_if_absent(levels.definition, columns)? {
                    item.write(columns, out)?;
                    while columns[first].peek()?.is_some_and(|next| next.repetition == levels.repetition) {
                        out.push(b',');
                        item.write(columns, out)?;
                    }
                }
                out.push(closing);
            }
            Shape::MapEntry { key, value } => {
                let mut json = Vec::new();
                key.write(columns, &mut json)?;
                let name = serde_json::from_slice::<String>(&json).or_else(|_| String::from_utf8(json))?;
                serde_json::to_writer(&mut *out, &name)?;
                out.push(b':');
                value.write(columns, out)?;
            }
        }
        if out.len() > WHOLE_ROW_BYTES_MAX { Err(too_large().into()) } else { Ok(()) }
    }

    /// Skips this node if it is null or an empty list, and returns whether it did. Such a node still has one entry in
    /// each of its columns.
    fn skip_if_absent(&self, definition: i16, columns: &mut [Box<dyn Column>]) -> Decoded<bool> {
        let is_absent = columns[self.columns.start].peek()?.ok_or(ENDS_EARLY)?.definition < definition;
        if is_absent {
            columns[self.columns.clone()].iter_mut().try_for_each(|column| column.skip())?;
        }
        Ok(is_absent)
    }

    fn of_field(field: &Type, mut place: Place) -> Decoded<Self> {
        match field.get_basic_info().repetition() {
            Repetition::REQUIRED => Self::of_content(field, place),
            Repetition::REPEATED => Ok(Self::of_content(field, place.of_item())?.repeated(place.of_item())),
            Repetition::OPTIONAL => {
                place.levels.definition += 1;
                let content = Box::new(Self::of_content(field, place)?);
                let columns = content.columns.clone();
                Ok(Self { shape: Shape::Optional { definition: place.levels.definition, content }, columns })
            }
        }
    }

    /// Builds the node for a single value of a field, regardless of whether the field is optional or repeated.
    fn of_content(field: &Type, place: Place) -> Decoded<Self> {
        if place.depth > DEPTH_MAX {
            return Err(format!("its rows are nested more than {DEPTH_MAX} levels deep").into());
        }
        if field.is_primitive() {
            return Ok(Self { shape: Shape::Value, columns: place.first_column..place.first_column + 1 });
        }
        let annotation = field.get_basic_info().converted_type();
        let is_map = matches!(annotation, ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE);
        let repeated = match field.get_fields() {
            [only] if (is_map || annotation == ConvertedType::LIST) && is_repeated(only) => only,
            _ => return Self::of_struct(field, place),
        };
        // Old Parquet writers put no wrapper group around a list's item. They use these names to mark an item that is a
        // struct with one field.
        let is_wrapper = repeated.name() != "array" && repeated.name() != format!("{}_tuple", field.name());
        let inner = if repeated.is_primitive() { &[] } else { repeated.get_fields() };
        let place = place.of_item();
        let item = match inner {
            [key, value] if is_map => {
                let key = Box::new(Self::of_field(key, place)?);
                let value = Box::new(Self::of_field(value, Place { first_column: key.columns.end, ..place })?);
                Self { columns: key.columns.start..value.columns.end, shape: Shape::MapEntry { key, value } }
            }
            [item] if is_wrapper && !is_repeated(item) => Self::of_field(item, place)?,
            _ => Self::of_content(repeated, place)?,
        };
        Ok(item.repeated(place))
    }

    fn of_struct(group: &Type, place: Place) -> Decoded<Self> {
        let mut fields = Vec::new();
        let mut names = BTreeSet::new();
        let mut next = Place { depth: place.depth + 1, ..place };
        for field in group.get_fields() {
            if !names.insert(field.name()) {
                return Err(format!("two columns are called `{}`", field.name()).into());
            }
            let node = Self::of_field(field, next)?;
            next.first_column = node.columns.end;
            fields.push((serde_json::to_string(field.name())? + ":", node));
        }
        if fields.is_empty() {
            return Err(format!("`{}` has no columns", group.name()).into());
        }
        Ok(Self { shape: Shape::Struct(fields), columns: place.first_column..next.first_column })
    }

    fn repeated(self, of_item: Place) -> Self {
        Self { columns: self.columns.clone(), shape: Shape::Repeated { levels: of_item.levels, item: Box::new(self) } }
    }
}

fn is_repeated(field: &Type) -> bool {
    field.get_basic_info().repetition() == Repetition::REPEATED
}
