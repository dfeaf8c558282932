//! Where the coordinator keeps its data.
//!
//! [`store`] is the database with the journal, the read tables and the documents. [`blobs`] has sources, outputs and
//! layers, and [`output_files`] reads one file of an output. [`logs`] has every output line. Without a fleet, several
//! stores share a [`history`]. [`backup`] copies everything, [`replay`] checks the read tables against the journal, and
//! [`reserve`] sets disk space aside for a cleanup.

pub mod backup;
pub mod blobs;
mod flush;
pub mod history;
pub mod logs;
pub mod output_files;
pub mod replay;
pub mod reserve;
pub mod store;
