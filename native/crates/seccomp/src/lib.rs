//! Seccomp filters. This crate compiles an OCI seccomp section to classic BPF without libseccomp,
//! provides Docker's default profile, and loads filters.
//!
//! The semantics match libseccomp as runc and crun use it, so that a profile behaves the same here.
//! Comments note the cases in which this crate is stricter.

pub mod arch;
mod bpf_asm;
mod compile;
mod conditions;
pub mod docker;
mod load;
pub mod names;
pub mod notify;
#[cfg(any(test, feature = "oracle"))]
#[path = "tests/oracle.rs"]
pub mod oracle;
mod profile;
mod program;
#[cfg(test)]
mod tests;

pub use arch::Arch;
pub use compile::{compile, compile_for};
pub use load::load;
pub use program::{INSTRUCTIONS_MAX, Program};
