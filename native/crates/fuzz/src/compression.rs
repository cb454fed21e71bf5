//! Fuzzes the decompression of gzip and zstd archives.

/// The limit on the decompressed size.
const BYTES_MAX: u64 = 64 << 20;

/// Checks that any input is either decompressed or rejected with a valid error.
pub fn compression(bytes: &[u8]) {
    if let Err(failure) = shoal_layers::decompress(bytes, BYTES_MAX) {
        crate::assert_one_line(&failure);
    }
}
