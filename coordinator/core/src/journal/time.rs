//! The core's timestamp type. The core reads no clock, so its caller passes the time with each input.

/// Milliseconds since the Unix epoch, as the driver passed them in. The core compares them with each other only.
pub type Millis = u64;
