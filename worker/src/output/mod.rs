//! Handles a step's output. [`writer`] cuts it into [`lines`] and writes it to the spool, then [`sender`] sends it from
//! there to the coordinator. Only what is on the disk is acknowledged or sent (P16).

pub mod lines;
pub mod partial;
pub mod sender;
pub mod writer;
