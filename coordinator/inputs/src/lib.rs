//! Turns a user's files into blobs: [`sources`] packs directories, and [`rows`] reads data files.
//!
//! The command line does this before it submits a run. The coordinator does it for an uploaded archive or a commit.

pub mod rows;
pub mod sources;
