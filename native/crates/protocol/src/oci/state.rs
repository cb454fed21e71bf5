//! The container state that is reported to callers and hooks (runtime.md "State").

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The lifecycle state of a container. `Paused` is an extension from runc and crun.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Creating,
    Created,
    Running,
    Paused,
    Stopped,
}

/// The state of one container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct State {
    pub oci_version: String,
    pub id: String,
    pub status: Status,
    /// The host PID of init. It is 0, and omitted, once the container has stopped.
    #[serde(default, skip_serializing_if = "super::field::is_default")]
    pub pid: i32,
    /// Absolute path of the bundle.
    pub bundle: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests;
