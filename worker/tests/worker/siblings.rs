//! Siblings take turns in one container.
