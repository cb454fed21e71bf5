//! Validates container IDs, which are used in file names, cgroup paths and messages.

use shoal_protocol::Failure;

/// The maximum length of an ID, in bytes.
pub const ID_BYTES_MAX: usize = 128;

/// Returns whether an ID matches `[A-Za-z0-9_+-][A-Za-z0-9_+.-]*` and is at most `bytes_max` bytes
/// long. Names that start with `.` are reserved for the core.
pub fn is_valid_id(id: &str, bytes_max: usize) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'+' | b'-');
    match id.as_bytes().split_first() {
        Some((first, rest)) => {
            id.len() <= bytes_max
                && allowed(*first)
                && rest.iter().all(|byte| allowed(*byte) || *byte == b'.')
        }
        None => false,
    }
}

/// Rejects an ID that is not a valid name of at most 128 bytes.
pub fn check(id: &str) -> Result<(), Failure> {
    if is_valid_id(id, ID_BYTES_MAX) {
        return Ok(());
    }
    let truncated_id: String = id.chars().take(ID_BYTES_MAX).collect();
    Err(Failure::invalid(
        format!("checking containerId {truncated_id:?}"),
        format!(
            "a container ID must match [A-Za-z0-9_+-][A-Za-z0-9_+.-]* and be at most {ID_BYTES_MAX} bytes long"
        ),
    ))
}

#[cfg(test)]
mod tests;
