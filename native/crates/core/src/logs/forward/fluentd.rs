//! Encodes events in the message mode of Fluentd's forward protocol: a MessagePack array of the
//! tag, the time, the record and options.

use super::Record;
use crate::logs::partial::Partial;
use std::collections::BTreeMap;
use std::io::{self, Read};

/// The maximum size of a receiver's acknowledgement.
const ACK_BYTES_MAX: usize = 256;

pub(super) struct Message<'a> {
    pub tag: &'a str,
    pub fields: &'a BTreeMap<String, String>,
    pub partial: Option<Partial>,
    pub has_nanoseconds: bool,
    pub ack: Option<&'a str>,
}

impl Message<'_> {
    pub(super) fn encode(&self, record: &Record<'_>) -> Vec<u8> {
        let ordinal;
        let mut fields = BTreeMap::from([
            ("log", record.line),
            ("source", record.stream.name().as_bytes()),
        ]);
        let extra = self.fields.iter();
        fields.extend(extra.map(|(name, value)| (name.as_str(), value.as_bytes())));
        if let Some(partial) = &self.partial {
            ordinal = partial.ordinal.to_string();
            let is_last = if record.is_complete { "true" } else { "false" };
            fields.extend([
                ("partial_message", "true".as_bytes()),
                ("partial_id", partial.id.as_bytes()),
                ("partial_ordinal", ordinal.as_bytes()),
                ("partial_last", is_last.as_bytes()),
            ]);
        }
        let mut bytes = vec![0x94];
        append_string(&mut bytes, self.tag.as_bytes());
        let seconds = u32::try_from(record.time.seconds).unwrap_or_default();
        if self.has_nanoseconds {
            // EventTime is the extension type 0.
            bytes.extend([0xd7, 0]);
            bytes.extend(seconds.to_be_bytes());
            bytes.extend(record.time.nanoseconds.to_be_bytes());
        } else {
            bytes.push(0xce);
            bytes.extend(seconds.to_be_bytes());
        }
        append_map(&mut bytes, &fields);
        let options = self.ack.map(|id| ("chunk", id.as_bytes()));
        append_map(&mut bytes, &options.into_iter().collect());
        bytes
    }
}

fn append_map(bytes: &mut Vec<u8>, map: &BTreeMap<&str, &[u8]>) {
    match u8::try_from(map.len()) {
        Ok(length @ ..16) => bytes.push(0x80 | length),
        _ => append_length(bytes, 0xdf, map.len()),
    }
    for (name, value) in map {
        append_string(bytes, name.as_bytes());
        append_string(bytes, value);
    }
}

fn append_string(bytes: &mut Vec<u8>, text: &[u8]) {
    match u8::try_from(text.len()) {
        Ok(length @ ..32) => bytes.push(0xa0 | length),
        Ok(length) => bytes.extend([0xd9, length]),
        Err(_) => append_length(bytes, 0xdb, text.len()),
    }
    bytes.extend_from_slice(text);
}

fn append_length(bytes: &mut Vec<u8>, marker: u8, length: usize) {
    bytes.push(marker);
    bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
}

/// Reads the response `{"ack": id}`, which ends with the ID in every encoding of a string.
pub(super) fn read_ack(connection: &mut impl Read, id: &str) -> io::Result<()> {
    let mut response = [0; ACK_BYTES_MAX];
    let mut length = 0;
    while !response[..length].ends_with(id.as_bytes()) {
        match connection.read(&mut response[length..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => length += count,
        }
    }
    Ok(())
}
