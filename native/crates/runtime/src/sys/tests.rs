//! Fakes of the kernel, for this crate's tests.

pub mod recording;
