//! Time as the core knows it.

/// Milliseconds since the Unix epoch, as the driver passed them in. The core compares them with each other only.
pub type Millis = u64;
