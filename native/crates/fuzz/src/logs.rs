//! Fuzzes the conversion of container output to log records.

use shoal_logs::framer::{Framer, PIECE_BYTES_MAX};
use shoal_logs::record::{Stream, Timestamp, append_record, record_suffix};

/// Checks that the pieces do not depend on how the input is chunked, respect the size limit and
/// lose no bytes, and that each record is one line of JSON.
pub fn log_framing(bytes: &[u8]) {
    let Some((first, bytes)) = bytes.split_first() else {
        return;
    };
    let step = usize::from(*first) + 1;
    // Repeat some inputs, because long lines matter most and fuzzers generate short inputs.
    let text = bytes.repeat(if first % 64 == 8 {
        1 + (1 << 16) / (bytes.len() + 1)
    } else {
        1
    });
    let unchunked = frame([&text[..]].into_iter());
    assert_eq!(
        frame(text.chunks(step * if text.len() > bytes.len() { 997 } else { 7 })),
        unchunked
    );
    assert_eq!(unchunked.concat(), text);
    let end = record_suffix(
        Stream::Stdout,
        "",
        Timestamp {
            seconds: 1_700_000_000,
            nanoseconds: 5,
        },
    );
    for (index, piece) in unchunked.iter().enumerate() {
        assert!(piece.len() <= PIECE_BYTES_MAX && !piece.is_empty());
        let inner = &piece[..piece.len() - 1];
        assert!(!inner.contains(&b'\n'));
        assert!(
            piece.ends_with(b"\n")
                || piece.len() + 3 >= PIECE_BYTES_MAX
                || index + 1 == unchunked.len()
        );
        let mut record = Vec::new();
        append_record(&mut record, piece, &end);
        assert_eq!(record.iter().filter(|byte| **byte == b'\n').count(), 1);
        let parsed: serde_json::Value = serde_json::from_slice(&record).expect("a record is JSON");
        if let Ok(text) = std::str::from_utf8(piece) {
            assert_eq!(parsed["log"], text);
        }
    }
}

fn frame<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Vec<Vec<u8>> {
    let mut framer = Framer::default();
    let mut collected = Vec::new();
    let mut write = |pieces: &[&[u8]]| collected.extend(pieces.iter().map(|piece| piece.to_vec()));
    for part in parts {
        framer.push(part, &mut write);
    }
    framer.finish(&mut write);
    collected
}
