//! Each hint works when it is followed. [`table`] has a case for each kind of hint, and [`schema`] follows the generic
//! hints for every key.

use std::sync::Arc;

use longshore_pipeline::{self as pipeline, Checkout, Git, PipelineErrors, Planned, Submission};
use longshore_protocol::BlobHash;

mod schema;
mod table;

/// A repository in which every file exists.
#[derive(Debug)]
struct AnyFiles;

impl Checkout for AnyFiles {
    fn git(&self) -> Result<Git, String> {
        Ok(Git::default())
    }

    fn hash(&self, pattern: &str) -> Result<BlobHash, String> {
        Ok(BlobHash::of(pattern.as_bytes()))
    }

    fn text(&self, _: &str) -> Result<String, String> {
        Ok("env: {}".to_owned())
    }
}

fn read(text: &str) -> Result<Planned, PipelineErrors> {
    let submission = Submission { checkout: Some(Arc::new(AnyFiles)), ..Submission::default() };
    pipeline::parse_for(&submission, "p.yaml", text)
}
