use super::*;

fn frame(parts: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut framer = Framer::default();
    let mut collected = Vec::new();
    let mut write = |pieces: &[&[u8]]| collected.extend(pieces.iter().map(|piece| piece.to_vec()));
    for part in parts {
        framer.push(part, &mut write);
    }
    framer.finish(&mut write);
    collected
}

#[test]
fn framer_splits_lines_and_long_pieces_without_losing_bytes() {
    assert_eq!(
        frame(&[b"a\nb", b"c\n", b"tail"]),
        [b"a\n".to_vec(), b"bc\n".to_vec(), b"tail".to_vec()]
    );
    let long = vec![b'x'; PIECE_BYTES_MAX * 2 + 5];
    let pieces = frame(&[&long, b"\n"]);
    assert_eq!(
        pieces.iter().map(Vec::len).collect::<Vec<_>>(),
        [PIECE_BYTES_MAX, PIECE_BYTES_MAX, 6]
    );
    let mut euro = vec![b'x'; PIECE_BYTES_MAX - 1];
    euro.extend_from_slice("€\n".as_bytes());
    let pieces = frame(&[&euro]);
    assert_eq!(pieces[0].len(), PIECE_BYTES_MAX - 1);
    assert_eq!(pieces.concat(), euro);
}

/// The pieces are the same regardless of how the input is chunked.
#[test]
fn framer_is_independent_of_chunk_boundaries() {
    let mut text = b"one\n\ntwo\n".to_vec();
    text.extend_from_slice(&vec![b'y'; PIECE_BYTES_MAX + 100]);
    text.extend_from_slice("\n€€€\nend".as_bytes());
    let whole = frame(&[&text]);
    assert_eq!(whole.concat(), text);
    for size in [1, 2, 3, 7, 1000, PIECE_BYTES_MAX - 1, PIECE_BYTES_MAX + 1] {
        let parts: Vec<&[u8]> = text.chunks(size).collect();
        assert_eq!(frame(&parts), whole, "parts of {size}");
    }
}
