//! Logs in docker's json-file format: cut into records, written, rotated and packed. The engine reads them.

pub mod compress;
pub mod file;
pub mod journal;
pub mod nonblocking_writer;
pub mod sink;

pub use shoal_logs::{framer, record};
