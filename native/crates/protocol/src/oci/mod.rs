//! The types of an OCI runtime-spec 1.x configuration (config.md, config-linux.md). Unknown fields
//! are ignored, and null is treated as absent.

mod field;
mod hooks;
mod linux;
mod mounts;
mod parse;
mod process;
mod resources;
mod seccomp;
mod state;

pub use field::is_default;
pub use hooks::{Hook, Hooks};
pub use linux::*;
pub use mounts::{IdMapping, Mount, Root};
pub use parse::parse;
pub use process::*;
pub use resources::*;
pub use seccomp::*;
pub use state::{State, Status};

use crate::Failure;
use field::config_struct;
use std::collections::BTreeMap;

/// The implemented version of the specification, which `state` and `features` report.
pub const VERSION: &str = "1.2.1";
/// The oldest supported version of the specification.
pub const VERSION_MIN: &str = "1.0.0";

config_struct! {
    /// The contents of config.json.
    pub struct Spec {
        pub oci_version: String,
        pub process: Process,
        pub root: Root,
        pub hostname: String,
        pub domainname: String,
        pub mounts: Vec<Mount>,
        pub hooks: Hooks,
        pub annotations: BTreeMap<String, String>,
        pub linux: Linux,
    }
}

impl Spec {
    /// Parses a config.json. Errors include the path of the invalid field. Newer 1.x versions are
    /// accepted.
    pub fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        let spec: Self = parse("config.json", bytes)?;
        check_version(&spec.oci_version)?;
        Ok(spec)
    }
}

/// Rejects any specification version other than 1.x (SemVer 2.0.0; config.md "Specification
/// version").
pub fn check_version(version: &str) -> Result<(), Failure> {
    let operation = "reading config.json";
    if version.is_empty() {
        return Err(Failure::invalid(
            operation,
            format!("ociVersion is missing; set it to {VERSION:?}"),
        ));
    }
    let core = version.split(['-', '+']).next().unwrap_or_default();
    let numbers: Vec<Option<u64>> = core.split('.').map(|digits| digits.parse().ok()).collect();
    match numbers[..] {
        [Some(1), Some(_), Some(_)] => Ok(()),
        [Some(_), Some(_), Some(_)] => Err(Failure::invalid(
            operation,
            format!("ociVersion {version:?} is not supported; use a 1.x version"),
        )),
        _ => Err(Failure::invalid(
            operation,
            format!("ociVersion {version:?} is not a version such as {VERSION:?}"),
        )),
    }
}

#[cfg(test)]
mod tests;
