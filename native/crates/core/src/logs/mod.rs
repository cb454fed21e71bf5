//! Writes, rotates and compresses container logs in Docker's json-file format. The engine reads
//! them.

pub mod compress;
pub mod file;
pub mod journal;
pub mod nonblocking_writer;
pub mod sink;

pub use shoal_logs::{framer, record};
