//! Splits the paths in an archive into components, and recognizes whiteout names.

use crate::limits::PATH_BYTES_MAX;
use crate::{Escaped, LayerError};

/// The maximum length of a path component, which is the kernel's limit.
const COMPONENT_BYTES_MAX: usize = 255;

/// Splits a path into components relative to the archive's root. A leading `/` refers to that root,
/// and `..` is resolved lexically. A path that escapes the root is rejected.
pub fn components<'a>(entry: &[u8], name: &'a [u8]) -> Result<Vec<&'a [u8]>, LayerError> {
    let invalid = |reason: &str| {
        LayerError::Invalid(format!(
            "entry {}: path {} {reason}",
            Escaped(entry),
            Escaped(name)
        ))
    };
    if name.len() > PATH_BYTES_MAX {
        return Err(LayerError::Invalid(format!(
            "entry {}: its path is longer than {PATH_BYTES_MAX} bytes",
            Escaped(&entry[..entry.len().min(64)])
        )));
    }
    if name.contains(&0) {
        return Err(invalid("contains a NUL byte"));
    }
    let mut parts: Vec<&[u8]> = Vec::new();
    for part in name.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." => {
                if parts.pop().is_none() {
                    return Err(invalid("leaves the root"));
                }
            }
            part if part.len() > COMPONENT_BYTES_MAX => {
                return Err(invalid("has a component longer than 255 bytes"));
            }
            part => parts.push(part),
        }
    }
    Ok(parts)
}

/// Removes the `..` components that would escape the root, as a chroot would.
pub fn confined(name: &[u8]) -> Vec<u8> {
    let mut depth = 0usize;
    let kept = name.split(|byte| *byte == b'/').filter(|part| {
        match *part {
            b"" | b"." => {}
            b".." if depth == 0 => return false,
            b".." => depth -= 1,
            _ => depth += 1,
        }
        true
    });
    kept.collect::<Vec<_>>().join(&b'/')
}

/// The effect of an entry's name on the lower layers (OCI image-spec, "Whiteouts").
#[derive(Debug, PartialEq, Eq)]
pub enum Marker<'a> {
    /// An ordinary entry.
    None,
    /// Hides the named entry in the lower layers.
    Whiteout(&'a [u8]),
    /// Hides all of this directory's entries in the lower layers.
    Opaque,
    /// AUFS metadata, which is ignored.
    Ignored,
}

const WHITEOUT: &[u8] = b".wh.";
const AUFS: &[u8] = b".wh..wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// Classifies a path by its whiteout marker.
pub fn marker<'a>(parts: &[&'a [u8]]) -> Marker<'a> {
    let Some((&last, parents)) = parts.split_last() else {
        return Marker::None;
    };
    if parents.iter().any(|part| part.starts_with(AUFS)) {
        return Marker::Ignored;
    }
    match last.strip_prefix(WHITEOUT) {
        _ if last == OPAQUE => Marker::Opaque,
        _ if last.starts_with(AUFS) => Marker::Ignored,
        Some(name) => Marker::Whiteout(name),
        None => Marker::None,
    }
}

/// Splits a path into its parent and its last component. An empty last component is returned as
/// `.`.
pub fn split_last(path: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = path.rsplitn(2, |byte| *byte == b'/');
    let name = parts.next().filter(|name| !name.is_empty());
    (parts.next().unwrap_or_default(), name.unwrap_or(b"."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confined_name_stays_beneath_the_root() {
        for (name, expected) in [("../a", "a"), ("a/../../../b", "a/../b"), ("/a/b", "/a/b")] {
            assert_eq!(confined(name.as_bytes()), expected.as_bytes());
        }
    }

    #[test]
    fn paths_are_split_into_components() {
        for (name, parts) in [
            ("./a/b", Some("a b")),
            ("/a//b/", Some("a b")),
            ("a/../b", Some("b")),
            (".", Some("")),
            ("/", Some("")),
            ("..", None),
            ("a/../../b", None),
            ("/../b", None),
            ("a\0b", None),
        ] {
            let actual = components(name.as_bytes(), name.as_bytes()).ok();
            let text = actual.map(|parts| {
                parts
                    .iter()
                    .map(|part| String::from_utf8_lossy(part))
                    .collect::<Vec<_>>()
                    .join(" ")
            });
            assert_eq!(text.as_deref(), parts, "{name:?}");
        }
        let long = "x".repeat(256);
        assert!(components(b"", long.as_bytes()).is_err());
        assert!(components(b"", "x/".repeat(2049).as_bytes()).is_err());
    }

    #[test]
    fn whiteout_markers_are_recognized() {
        let read =
            |path: &'static str| marker(&path.split('/').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(read("a/b"), Marker::None);
        assert_eq!(read("a/.wh.b"), Marker::Whiteout(b"b"));
        assert_eq!(read("a/.wh."), Marker::Whiteout(b""));
        assert_eq!(read("a/.wh..wh..opq"), Marker::Opaque);
        assert_eq!(read(".wh..wh.plnk"), Marker::Ignored);
        assert_eq!(read(".wh..wh.plnk/1.2"), Marker::Ignored);
        assert_eq!(read("a/.who"), Marker::None);
    }
}
