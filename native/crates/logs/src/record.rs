//! Encodes json-file log records, `{"log","stream","time"}`, byte for byte as Docker does.

use memchr::memchr;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// The number of bytes checked for escaping in one step. The compiler vectorizes the check.
const STRIDE_BYTES: usize = 16;
/// The maximum length of one escaped byte, as in `\u001b`.
const ESCAPE_BYTES_MAX: usize = 6;

/// The stream that a record came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    /// Returns the name used in log records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
        }
    }

    /// Returns the number used in Docker's 8-byte frame headers.
    pub fn number(self) -> u8 {
        match self {
            Self::Stdout => 1,
            Self::Stderr => 2,
        }
    }
}

/// Seconds and nanoseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timestamp {
    pub seconds: i64,
    pub nanoseconds: u32,
}

impl Timestamp {
    /// Returns the current wall-clock time.
    pub fn now() -> Self {
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            seconds: i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX),
            nanoseconds: since_epoch.subsec_nanos(),
        }
    }

    /// Formats the time as RFC 3339 without trailing zeros, like Go's RFC3339Nano.
    pub fn rfc3339(self) -> String {
        let days = self.seconds.div_euclid(86_400);
        let second = self.seconds.rem_euclid(86_400);
        let (year, month, day) = civil_from_days(days);
        let mut text = format!(
            "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}",
            second / 3600,
            second / 60 % 60,
            second % 60
        );
        if self.nanoseconds > 0 {
            let digits = format!(".{:09}", self.nanoseconds);
            text.push_str(digits.trim_end_matches('0'));
        }
        text.push('Z');
        text
    }
}

/// Converts days since 1970-01-01 to year, month and day. It calculates in 400-year eras that start
/// on March 1.
fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 {
        month_from_march + 3
    } else {
        month_from_march - 9
    };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// Builds the part of a record that follows the log text. It is shared by all pieces of one read.
/// `attributes` is either empty or the result of `attributes()`.
pub fn record_suffix(stream: Stream, attributes: &str, now: Timestamp) -> String {
    format!(
        "\",\"stream\":\"{}\",{attributes}\"time\":\"{}\"}}\n",
        stream.name(),
        now.rfc3339()
    )
}

/// Returns a record's `attrs` field with its trailing comma, or an empty string if there are no
/// attributes.
pub fn attributes(pairs: &BTreeMap<String, String>) -> String {
    if pairs.is_empty() {
        return String::new();
    }
    let mut field = b"\"attrs\":".to_vec();
    for (index, (name, value)) in pairs.iter().enumerate() {
        field.extend_from_slice(if index == 0 { b"{\"" } else { b",\"" });
        escape(&mut field, name.as_bytes());
        field.extend_from_slice(b"\":\"");
        escape(&mut field, value.as_bytes());
        field.push(b'"');
    }
    field.extend_from_slice(b"},");
    String::from_utf8_lossy(&field).into_owned()
}

/// Appends the record for one piece. `record_suffix` is the result of `record_suffix()`.
pub fn append_record(out: &mut Vec<u8>, piece: &[u8], record_suffix: &str) {
    out.extend_from_slice(b"{\"log\":\"");
    escape(out, piece);
    out.extend_from_slice(record_suffix.as_bytes());
}

/// Escapes text for JSON as Docker's encoder does. HTML characters and line separators become
/// Unicode escapes, and each invalid UTF-8 byte becomes U+FFFD.
pub fn escape(out: &mut Vec<u8>, bytes: &[u8]) {
    for chunk in bytes.utf8_chunks() {
        escape_text(out, chunk.valid().as_bytes());
        for _ in chunk.invalid() {
            out.extend_from_slice(b"\\ufffd");
        }
    }
}

/// Escapes valid UTF-8 text, including U+2028 and U+2029, which JavaScript treats as line endings.
/// These two characters are rare, so they are found in a separate search.
fn escape_text(out: &mut Vec<u8>, mut text: &[u8]) {
    let mut from = 0;
    while let Some(position) = memchr(0xe2, &text[from..]).map(|position| from + position) {
        if let Some([0x80, last @ (0xa8 | 0xa9)]) = text.get(position + 1..position + 3) {
            escape_bytes(out, &text[..position]);
            out.extend_from_slice(b"\\u202");
            out.push(hex(*last));
            (text, from) = (&text[position + 3..], 0);
        } else {
            from = position + 1;
        }
    }
    escape_bytes(out, text);
}

fn escape_bytes(out: &mut Vec<u8>, text: &[u8]) {
    let mut unescaped_start = 0;
    let mut position = 0;
    while position < text.len() {
        let stride = &text[position..text.len().min(position + STRIDE_BYTES)];
        // The check has no branches, so that it can be vectorized.
        let has_escapes = stride
            .iter()
            .fold(false, |found, byte| found | needs_escaping(*byte));
        position += stride.len();
        if !has_escapes {
            continue;
        }
        out.extend_from_slice(&text[unescaped_start..position - stride.len()]);
        unescaped_start = position;
        // Copy a full 8-byte word for each byte, and advance only by its escaped length.
        let mut escaped = [0; STRIDE_BYTES * ESCAPE_BYTES_MAX + 8];
        let mut length = 0;
        for byte in stride {
            let (word, bytes) = &ESCAPES[usize::from(*byte)];
            escaped[length..length + 8].copy_from_slice(word);
            length += usize::from(*bytes);
        }
        out.extend_from_slice(&escaped[..length]);
    }
    out.extend_from_slice(&text[unescaped_start..]);
}

/// Returns whether a byte needs escaping.
const fn needs_escaping(byte: u8) -> bool {
    byte < 0x20 || matches!(byte, b'"' | b'\\' | b'<' | b'>' | b'&')
}

/// The escaped form of each byte, and its length.
static ESCAPES: [([u8; 8], u8); 256] = {
    let mut table = [([0; 8], 1); 256];
    let mut position = 0;
    while position < 256 {
        let byte = position as u8;
        table[position].0[0] = byte;
        if needs_escaping(byte) {
            let short_escape = match byte {
                b'\n' => b'n',
                b'\r' => b'r',
                b'"' | b'\\' => byte,
                _ => 0,
            };
            table[position] = if short_escape == 0 {
                (
                    [b'\\', b'u', b'0', b'0', hex(byte >> 4), hex(byte), 0, 0],
                    6,
                )
            } else {
                ([b'\\', short_escape, 0, 0, 0, 0, 0, 0], 2)
            };
        }
        position += 1;
    }
    table
};

/// Returns the hexadecimal digit for the low four bits of a byte.
const fn hex(byte: u8) -> u8 {
    b"0123456789abcdef"[(byte & 0xf) as usize]
}

#[cfg(test)]
mod tests;
