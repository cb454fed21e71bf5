//! Filters and sets the extended attributes of layer entries.

use crate::limits::XATTR_BYTES_MAX;
use crate::tar::{Entry, Kind};
use crate::{Escaped, LayerError};
use std::io;

/// The attribute with which overlayfs hides the contents of lower layers in a directory.
pub const OPAQUE: (&[u8], &[u8]) = (b"trusted.overlay.opaque", b"y");
const CAPABILITY: &[u8] = b"security.capability";

/// Returns whether to preserve an attribute. Only portable ones are kept. In particular,
/// overlayfs's own attributes are dropped, because a layer could use them to manipulate the mount.
pub fn should_preserve_xattr(key: &[u8], kind: Kind) -> bool {
    let allows_user_xattrs = matches!(kind, Kind::File | Kind::Directory);
    match key {
        CAPABILITY => kind == Kind::File,
        b"system.posix_acl_access" | b"system.posix_acl_default" => kind != Kind::SymbolicLink,
        _ => allows_user_xattrs && key.starts_with(b"user.") && !key.starts_with(b"user.overlay."),
    }
}

/// Sets the entry's attributes that `should_preserve_xattr` allows.
pub fn set_xattrs(
    entry: &Entry,
    set: impl Fn(&[u8], &[u8]) -> io::Result<()>,
) -> Result<(), LayerError> {
    for (key, value) in &entry.xattrs {
        if !should_preserve_xattr(key, entry.kind) {
            continue;
        }
        if value.len() > XATTR_BYTES_MAX {
            return Err(LayerError::Invalid(format!(
                "entry {}: its attribute {} is longer than {XATTR_BYTES_MAX} bytes",
                Escaped(&entry.path),
                Escaped(key)
            )));
        }
        match set(key, value) {
            // Ignore ENOTSUP, except for file capabilities, without which the executable would not
            // work.
            Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) && key != CAPABILITY => {}
            other => other.map_err(|error| {
                LayerError::Write(
                    format!(
                        "setting attribute {} of {}",
                        Escaped(key),
                        Escaped(&entry.path)
                    ),
                    error,
                )
            })?,
        }
    }
    Ok(())
}

/// Returns whether the entry has a POSIX ACL. Setting an ACL changes the file mode.
pub fn has_acl(entry: &Entry) -> bool {
    entry
        .xattrs
        .iter()
        .any(|(key, _)| key.starts_with(b"system.posix_acl_"))
}
