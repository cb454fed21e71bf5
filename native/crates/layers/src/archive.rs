//! Implements `diff` and `export`, the calls that create archives from directories.

use crate::diff::{self, CompressionFormat};
use crate::{LayerError, sys};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shoal_protocol::Failure;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Diff {
    upper: PathBuf,
    #[serde(default)]
    compression: CompressionFormat,
    /// Omits the `./` entry.
    #[serde(default)]
    omits_root: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Export {
    layers: Vec<PathBuf>,
    upper: Option<PathBuf>,
    #[serde(default)]
    compression: CompressionFormat,
    /// Omits the `./` entry.
    #[serde(default)]
    omits_root: bool,
    /// Restricts the export to one path of a single layer, which may be the root of a running
    /// container.
    #[serde(default)]
    part: Option<Subtree>,
}

#[derive(Deserialize)]
struct Subtree {
    path: String,
    /// The name of the path in the archive. If empty, a directory's entries are placed at the top
    /// level.
    name: String,
    /// Directories, relative to `path`, whose contents are omitted.
    #[serde(default)]
    unread: Vec<String>,
}

/// The maximum number of layers in one root, which is the limit of overlayfs.
const LAYERS_MAX: usize = 500;

/// Writes the overlayfs upper directory in `{upper, compression}` as a layer. Whiteouts and opaque
/// directories become `.wh.` files (OCI image-spec), and the same tree always yields the same
/// bytes. `ready` is called before the first byte is written.
///
/// Returns `{digest, size, diffId, bytes, files}`, which describe the written archive and its
/// uncompressed tar. Fails with `not-found` if the directory is missing. Fails with `invalid` if a
/// limit is exceeded or the directory cannot be represented as a layer (names that start with
/// `.wh.`, redirect_dir, metacopy).
pub fn diff(body: &Value, ready: &dyn Fn(), out: &mut dyn Write) -> Result<Value, Failure> {
    let request: Diff = parse_request("diff", body)?;
    let operation = format!("archiving the changes in {}", request.upper.display());
    write_archive(
        &[request.upper],
        true,
        request.omits_root,
        request.compression,
        ready,
        out,
    )
    .map_err(|error| error.into_failure(&operation))
}

/// Writes the merged view of `{layers, upper, compression}` as one archive. `layers` is ordered
/// lowest first, and `upper` is optional. With `part`, it writes only one path of a single layer.
/// The result and errors are those of `diff`.
pub fn export(body: &Value, ready: &dyn Fn(), out: &mut dyn Write) -> Result<Value, Failure> {
    let request: Export = parse_request("export", body)?;
    let mut paths = request.layers;
    paths.extend(request.upper);
    let operation = match paths.last() {
        Some(top) => format!("exporting {} layers up to {}", paths.len(), top.display()),
        None => "exporting a root".into(),
    };
    if paths.is_empty() {
        return Err(Failure::invalid(
            operation,
            "the request has no layers and no upper directory",
        ));
    }
    if paths.len() > LAYERS_MAX {
        return Err(Failure::invalid(
            operation,
            format!("more than {LAYERS_MAX} layers"),
        ));
    }
    if let Some(part) = &request.part {
        let [root] = paths.as_slice() else {
            return Err(Failure::invalid(
                operation,
                "part requires exactly one directory",
            ));
        };
        let (path, name) = (part.path.as_bytes(), part.name.as_bytes());
        let out = NotifyingWriter { ready, out };
        return open(root)
            .and_then(|root| diff::write_subtree(root.as_fd(), path, name, &part.unread, out))
            .map(|written| json!(written))
            .map_err(|error| {
                error.into_failure(&format!("copying {:?} from a container", part.path))
            });
    }
    write_archive(
        &paths,
        false,
        request.omits_root,
        request.compression,
        ready,
        out,
    )
    .map_err(|error| error.into_failure(&operation))
}

/// Opens the directories, which are ordered lowest first, and passes them to `diff::write`.
fn write_archive(
    paths: &[PathBuf],
    as_diff: bool,
    omits_root: bool,
    compression: CompressionFormat,
    ready: &dyn Fn(),
    out: &mut dyn Write,
) -> Result<Value, LayerError> {
    let layers: Result<_, _> = paths.iter().rev().map(|path| open(path)).collect();
    let layers = layers?;
    ready();
    Ok(json!(diff::write(
        layers,
        as_diff,
        omits_root,
        compression,
        out
    )?))
}

/// A writer that calls `ready` just before the first write, so that an earlier error can still be
/// returned as a normal response.
struct NotifyingWriter<'a> {
    ready: &'a dyn Fn(),
    out: &'a mut dyn Write,
}

impl Write for NotifyingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        static NO_OP: fn() = || {};
        std::mem::replace(&mut self.ready, &NO_OP)();
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn parse_request<T: DeserializeOwned>(call: &str, body: &Value) -> Result<T, Failure> {
    T::deserialize(body)
        .map_err(|error| Failure::invalid(format!("reading the call {call}"), error.to_string()))
}

fn open(path: &Path) -> Result<std::os::fd::OwnedFd, LayerError> {
    sys::open_directory(path).map_err(|error| LayerError::from_directory_error(path, &error))
}
