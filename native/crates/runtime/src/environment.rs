//! Builds the environment of a container process from its configuration, and adds HOME from the
//! container's /etc/passwd.

use crate::user;
use std::collections::HashSet;

/// Returns the final environment. As in runc, the last value of each variable wins, and HOME is
/// never empty. This process must already be in the container's root.
pub(crate) fn complete(env: &[String], uid: u32) -> Vec<String> {
    let mut seen = HashSet::new();
    let mut variables: Vec<String> = env
        .iter()
        .rev()
        .filter(|entry| seen.insert(entry.split('=').next()))
        .filter(|entry| entry.as_str() != "HOME=")
        .cloned()
        .collect();
    variables.reverse();
    if !variables.iter().any(|entry| entry.starts_with("HOME=")) {
        variables.push(format!("HOME={}", user::home(uid)));
    }
    variables
}

#[cfg(test)]
mod tests;
