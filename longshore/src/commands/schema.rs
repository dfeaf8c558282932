//! `longshore schema`: prints the JSON Schema of pipeline files, generated from the types that read them.

use longshore_pipeline as pipeline;

use crate::failure::Failure;
use crate::render::screen;

pub(super) fn run() -> Result<u8, Failure> {
    screen::print(format!("{:#}\n", pipeline::json_schema()).as_bytes())?;
    Ok(0)
}
