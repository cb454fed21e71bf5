//! Random IDs for log records.

use std::io::{self, Read};

pub(super) fn random_bytes(length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn random_hex(byte_count: usize) -> io::Result<String> {
    let bytes = random_bytes(byte_count)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
