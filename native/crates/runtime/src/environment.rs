//! The environment of a program: what its configuration says, and HOME from the container's own /etc/passwd.

use crate::user;
use std::collections::HashSet;

/// An environment as the program gets it, as with runc: each name once, with the value given last, and a HOME that is not empty.
/// The container's root must be this process's.
pub(crate) fn complete(env: &[String], uid: u32) -> Vec<String> {
    let mut seen = HashSet::new();
    let mut kept: Vec<String> = env
        .iter()
        .rev()
        .filter(|entry| seen.insert(entry.split('=').next()))
        .filter(|entry| entry.as_str() != "HOME=")
        .cloned()
        .collect();
    kept.reverse();
    if !kept.iter().any(|entry| entry.starts_with("HOME=")) {
        kept.push(format!("HOME={}", user::home(uid)));
    }
    kept
}

#[cfg(test)]
mod tests;
