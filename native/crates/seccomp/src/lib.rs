//! System call filters: an OCI seccomp section compiled to classic BPF without libseccomp, Docker's default profile, and the load itself.
//!
//! The meaning is libseccomp's, as runc and crun use it, so that a profile does here what it does there; where this crate is stricter it says so.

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
