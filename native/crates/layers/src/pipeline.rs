//! Processes a layer in one pass with three threads: one reads and decompresses, one hashes, and
//! one writes.
//!
//! A fixed set of buffers circulates from the reader to the hasher to the writer and back. This
//! avoids copies, and a slow stage blocks the others instead of increasing memory usage.

use crate::LayerError;
use crate::compression::Archive;
use crate::digest::{HashingStream, Sha256Digest};
use crate::limits::{COPY_BYTES, TAR_BYTES_MAX};
use serde_json::{Value, json};
use std::io::{self, BufRead, Read};
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, Builder, ScopedJoinHandle};

/// The number of circulating buffers: two per stage, plus slack for uneven speeds.
const BLOCKS: usize = 8;

/// The digests and size of an archive. The digests are empty if hashing was disabled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayerDigests {
    /// The digest of the archive before decompression.
    pub digest: String,
    /// The digest of the uncompressed tar.
    pub diff_id: String,
    /// The size of the uncompressed tar.
    pub bytes: u64,
}

impl LayerDigests {
    /// Builds the response to an `unpack` call.
    pub(crate) fn to_response(&self, extracted: crate::extract::Extracted) -> Value {
        json!({
            "digest": self.digest,
            "diffId": self.diff_id,
            "bytes": self.bytes,
            "files": extracted.entries,
            "fileBytes": extracted.file_bytes,
        })
    }
}

/// Whether the digests are computed. Hashing is the slowest stage.
#[derive(Clone, Copy)]
pub enum Hashing<'a> {
    /// The archive does not become a layer.
    None,
    /// Holds the digest of the archive, if it is already known.
    Needed(Option<&'a str>),
}

/// A buffer whose first `length` bytes are uncompressed data.
struct Block {
    buffer: Vec<u8>,
    length: usize,
}

/// Decompresses `source` and passes it to `write`, which runs on its own thread. Anything that
/// `write` leaves unread still counts toward the digests and the size.
///
/// `abort` is called if `write` fails, so that the caller can unblock a pending read of `source`.
pub fn run<R: Read + Send, T: Send>(
    source: R,
    hashing: Hashing<'_>,
    write: impl FnOnce(&mut Stream) -> Result<T, LayerError> + Send,
    abort: &(dyn Fn() + Sync),
) -> Result<(T, LayerDigests), LayerError> {
    let mut archive = Archive::new(HashingStream::new(source))?;
    let compressed = archive.is_compressed();
    let (with_digests, known_diff_id) = match hashing {
        Hashing::None => (false, None),
        Hashing::Needed(Some(known)) if !compressed => (false, Some(known)),
        Hashing::Needed(_) => (true, None),
    };
    if !with_digests || !compressed {
        // Skip hashing the input. Either no digests were requested, or the input is an uncompressed
        // tar, which the next stage hashes anyway.
        archive.source().disable_hashing();
    }
    let (filled, to_hash) = sync_channel(BLOCKS);
    let (hashed, to_write) = sync_channel(BLOCKS);
    let (recycled, free_blocks) = sync_channel(BLOCKS);
    for _ in 0..BLOCKS {
        let buffer = vec![0; COPY_BYTES];
        // This cannot block, because the channel has room for all blocks.
        drop(recycled.send(Block { buffer, length: 0 }));
    }
    thread::scope(|scope| {
        let start = |name: &str| Builder::new().name(name.into());
        let map_error = |error| LayerError::Write("starting a thread".into(), error);
        let reading = start("layer-read")
            .spawn_scoped(scope, move || read_blocks(archive, &free_blocks, &filled))
            .map_err(map_error)?;
        let hashing = start("layer-hash")
            .spawn_scoped(scope, move || hash(&to_hash, &hashed, with_digests))
            .map_err(map_error)?;
        let writing = start("layer-write")
            .spawn_scoped(scope, move || {
                let mut stream = Stream {
                    blocks: to_write,
                    recycled,
                    block: None,
                    offset: 0,
                };
                let written = write(&mut stream).and_then(|value| {
                    stream.drain()?;
                    Ok(value)
                });
                drop(stream);
                if written.is_err() {
                    abort();
                }
                written
            })
            .map_err(map_error)?;
        let written = join_stage(writing);
        let digest = join_stage(reading);
        let (diff_id, bytes) = join_stage(hashing);
        let diff_id = known_diff_id.map_or(diff_id, str::to_owned);
        let value = written?;
        let digest = if compressed && with_digests {
            digest
        } else {
            diff_id.clone()
        };
        Ok((
            value,
            LayerDigests {
                digest,
                diff_id,
                bytes,
            },
        ))
    })
}

fn join_stage<T>(handle: ScopedJoinHandle<'_, T>) -> T {
    handle.join().unwrap_or_else(|panic| resume_unwind(panic))
}

/// The first stage: reads and decompresses. Returns the digest of the input.
fn read_blocks<R: Read>(
    mut archive: Archive<HashingStream<R>>,
    free_blocks: &Receiver<Block>,
    filled: &SyncSender<io::Result<Block>>,
) -> String {
    let mut decoder = archive.decoder();
    // A channel error means that a later stage has stopped, and that stage reports the cause.
    while let Ok(mut block) = free_blocks.recv() {
        let result = fill(&mut decoder, &mut block);
        let is_full = block.length == block.buffer.len();
        // The data before the end of a truncated archive shows whether it is a tar archive at all.
        let is_intact = result
            .as_ref()
            .err()
            .is_none_or(|error| error.kind() == io::ErrorKind::UnexpectedEof);
        if block.length > 0 && is_intact && filled.send(Ok(block)).is_err() {
            break;
        }
        if let Err(error) = result {
            drop(filled.send(Err(error)));
            break;
        }
        if !is_full {
            break;
        }
    }
    drop(decoder);
    archive.into_source().digest()
}

/// Reads until the block is full or the source ends. After an error, the block has what was read.
fn fill(source: &mut impl Read, block: &mut Block) -> io::Result<()> {
    block.length = 0;
    while block.length < block.buffer.len() {
        match source.read(&mut block.buffer[block.length..]) {
            Ok(0) => break,
            Ok(count) => block.length += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The second stage: returns the digest and size of the tar.
fn hash(
    to_hash: &Receiver<io::Result<Block>>,
    hashed: &SyncSender<io::Result<Block>>,
    with_digest: bool,
) -> (String, u64) {
    let mut hasher = with_digest.then(Sha256Digest::default);
    let mut bytes = 0;
    for block in to_hash {
        let block = block.and_then(|block| {
            if let Some(hasher) = &mut hasher {
                hasher.update(&block.buffer[..block.length]);
            }
            bytes += block.length as u64;
            if bytes > TAR_BYTES_MAX {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!(
                        "it unpacks to more than {TAR_BYTES_MAX} bytes, the limit of one layer"
                    ),
                ));
            }
            Ok(block)
        });
        let is_last = block.is_err();
        if hashed.send(block).is_err() || is_last {
            break;
        }
    }
    (hasher.map(Sha256Digest::finish).unwrap_or_default(), bytes)
}

/// The uncompressed stream that the third stage reads.
pub struct Stream {
    blocks: Receiver<io::Result<Block>>,
    recycled: SyncSender<Block>,
    block: Option<Block>,
    /// The number of bytes consumed from the current block.
    offset: usize,
}

impl Stream {
    /// Consumes any bytes after the end of the archive, because they are part of the digest.
    fn drain(&mut self) -> Result<(), LayerError> {
        loop {
            let length = self.fill_buf().map_err(LayerError::Read)?.len();
            if length == 0 {
                return Ok(());
            }
            self.consume(length);
        }
    }
}

impl BufRead for Stream {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self
            .block
            .as_ref()
            .is_none_or(|block| self.offset == block.length)
        {
            if let Some(block) = self.block.take() {
                // Ignore errors: the reader may have finished.
                drop(self.recycled.send(block));
            }
            self.offset = 0;
            self.block = self.blocks.recv().ok().transpose()?;
        }
        Ok(self
            .block
            .as_ref()
            .map_or(&[], |block| &block.buffer[self.offset..block.length]))
    }

    fn consume(&mut self, amount: usize) {
        self.offset += amount;
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
