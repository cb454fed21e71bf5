//! Converts container output to log records: splits it into lines and escapes it as Docker does.
//!
//! Log throughput is bound by this code rather than by the kernel, so it is a separate crate that
//! is optimized for speed (see `[profile.release.package]`).

pub mod framer;
pub mod record;
