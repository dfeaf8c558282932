//! Predicates for serde's attributes.

/// For `skip_serializing_if`, to leave out a field that a reader would default anyway.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
