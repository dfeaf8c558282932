//! The formats of what steps hand to each other: the file of [`values`], and the [`archive`] of outputs, from which an
//! input is [`select`]ed.

pub(crate) mod archive;
pub(crate) mod select;
pub(crate) mod values;
