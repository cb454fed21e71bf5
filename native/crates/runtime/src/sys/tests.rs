//! Fake kernels for this crate's tests.

pub mod recording;
