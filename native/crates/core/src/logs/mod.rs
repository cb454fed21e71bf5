//! Writes, rotates and compresses container logs in Docker's json-file format. The engine reads
//! them. The records can also be sent to the journal or to a log receiver.

mod archive;
pub mod compress;
pub mod file;
pub mod forward;
pub mod journal;
mod partial;
mod random;
pub mod sink;
mod writer_process;

pub use shoal_logs::{framer, record};
