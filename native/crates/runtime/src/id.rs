//! Container ids: what may be a name on disk, in a cgroup and in a message.

use shoal_protocol::Failure;

/// Longest id, in bytes.
pub const ID_BYTES_MAX: usize = 128;

/// Whether an id is `[A-Za-z0-9_+-][A-Za-z0-9_+.-]*` of at most so many bytes. Names that begin with `.` are the core's own.
pub fn is_name(id: &str, bytes_max: usize) -> bool {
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

/// Refuses an id that is no name of at most 128 bytes.
pub fn check(id: &str) -> Result<(), Failure> {
    if is_name(id, ID_BYTES_MAX) {
        return Ok(());
    }
    let shown: String = id.chars().take(ID_BYTES_MAX).collect();
    Err(Failure::invalid(
        format!("checking containerId {shown:?}"),
        format!(
            "a container id is [A-Za-z0-9_+-][A-Za-z0-9_+.-]*, at most {ID_BYTES_MAX} bytes; choose another"
        ),
    ))
}

#[cfg(test)]
mod tests;
