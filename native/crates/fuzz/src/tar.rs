//! Fuzzes the tar header parser.

use std::io::Read;

/// Checks that the work to scan an archive is bounded by its actual length, whatever sizes its
/// headers claim.
pub fn tar_headers(bytes: &[u8]) {
    let (allow_missing_trailer, bytes) = match bytes.split_first() {
        Some((first, rest)) => (first % 2 == 1, rest),
        None => (false, bytes),
    };
    // A fuzzer cannot guess checksums, so correct them to let the parser read the headers.
    let mut archive = bytes.to_vec();
    for block in archive
        .as_chunks_mut::<512>()
        .0
        .iter_mut()
        .filter(|block| block[156] != b'!')
    {
        block[148..156].fill(b' ');
        let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
        block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    }
    for archive in [bytes, &archive] {
        let mut source = archive.take(u64::MAX);
        match shoal_layers::scan(&mut source, allow_missing_trailer) {
            Ok(entries) => assert!(entries <= archive.len() as u64 / 512),
            Err(failure) => crate::assert_one_line(&failure),
        }
    }
}
