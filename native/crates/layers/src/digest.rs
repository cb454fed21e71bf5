//! SHA-256 digests in the image format, and a stream wrapper that computes them.

use ring::digest::{Context, SHA256};
use std::io::{self, Read, Write};

/// An incremental SHA-256 digest. It uses ring, which has assembly even for CPUs without SHA
/// instructions, because hashing is most of the work of a pull.
pub struct Sha256Digest(Context);

impl Default for Sha256Digest {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256Digest {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest as `sha256:` followed by 64 hexadecimal digits.
    pub fn finish(self) -> String {
        let digest = self.0.finish();
        let digits = digest.as_ref().iter().map(|byte| format!("{byte:02x}"));
        format!("sha256:{}", digits.collect::<String>())
    }
}

/// Hashes and counts the bytes that are read or written through it.
pub struct HashingStream<S> {
    inner: S,
    hasher: Sha256Digest,
    bytes: u64,
    hashing_disabled: bool,
}

impl<S> HashingStream<S> {
    pub fn new(inner: S) -> Self {
        Self {
            inner,
            hasher: Sha256Digest::default(),
            bytes: 0,
            hashing_disabled: false,
        }
    }

    /// Disables hashing, for callers that do not need the digest.
    pub fn disable_hashing(&mut self) {
        self.hashing_disabled = true;
    }

    pub fn digest(self) -> String {
        self.hasher.finish()
    }

    /// Returns the number of bytes processed so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the inner stream, the digest and the number of bytes processed.
    pub fn into_parts(self) -> (S, String, u64) {
        (self.inner, self.hasher.finish(), self.bytes)
    }
}

impl<R: Read> Read for HashingStream<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        if !self.hashing_disabled {
            self.hasher.update(&buffer[..count]);
        }
        self.bytes += count as u64;
        Ok(count)
    }
}

impl<W: Write> Write for HashingStream<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        if !self.hashing_disabled {
            self.hasher.update(&bytes[..count]);
        }
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Returns whether `text` is `sha256:` followed by 64 lowercase hexadecimal digits.
pub fn is_digest(text: &str) -> bool {
    text.strip_prefix("sha256:").is_some_and(|digits| {
        digits.len() == 64
            && digits
                .bytes()
                .all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
    })
}
