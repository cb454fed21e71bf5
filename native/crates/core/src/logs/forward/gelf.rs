//! Encodes messages of the Graylog Extended Log Format, version 1.1.

use super::{Record, random_bytes, severity};
use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use serde::Serialize;
use shoal_protocol::log_forward::GelfCompression;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// The maximum size of a datagram, which fits the usual MTU.
const DATAGRAM_BYTES_MAX: usize = 1420;
/// The size of a chunk's header: two magic bytes, the message ID, the index and the count.
const CHUNK_HEADER_BYTES: usize = 12;
const CHUNKS_MAX: u8 = 128;

#[derive(Serialize)]
struct Message<'a> {
    version: &'a str,
    host: &'a str,
    short_message: &'a str,
    timestamp: f64,
    level: u8,
    #[serde(flatten)]
    fields: &'a BTreeMap<String, String>,
}

pub(super) fn encode(
    record: &Record<'_>,
    hostname: &str,
    fields: &BTreeMap<String, String>,
) -> io::Result<Vec<u8>> {
    let ms = record.time.seconds * 1000 + i64::from(record.time.nanoseconds / 1_000_000);
    Ok(serde_json::to_vec(&Message {
        version: "1.1",
        host: hostname,
        short_message: &String::from_utf8_lossy(record.line),
        timestamp: ms as f64 / 1000.0,
        level: severity(record.stream),
        fields,
    })?)
}

pub(super) fn compress(message: Vec<u8>, kind: GelfCompression, level: u32) -> io::Result<Vec<u8>> {
    let level = Compression::new(level.min(9));
    match kind {
        GelfCompression::None => Ok(message),
        GelfCompression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), level);
            encoder.write_all(&message)?;
            encoder.finish()
        }
        GelfCompression::Zlib => {
            let mut encoder = ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(&message)?;
            encoder.finish()
        }
    }
}

/// Splits a message into datagrams.
pub(super) fn chunk(message: Vec<u8>) -> io::Result<Vec<Vec<u8>>> {
    if message.len() <= DATAGRAM_BYTES_MAX {
        return Ok(vec![message]);
    }
    let chunks = message.chunks(DATAGRAM_BYTES_MAX - CHUNK_HEADER_BYTES);
    let count = u8::try_from(chunks.len())
        .ok()
        .filter(|count| *count <= CHUNKS_MAX)
        .ok_or(io::ErrorKind::InvalidInput)?;
    let id = random_bytes(8)?;
    let datagram = |(index, chunk)| [&[0x1e, 0x0f], &id[..], &[index, count], chunk].concat();
    Ok((0..count).zip(chunks).map(datagram).collect())
}
