//! The calls that make archives of directories: `diff` and `export`.

use crate::diff::{self, Packing};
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
    compression: Packing,
    /// Leaves out the entry `./`.
    #[serde(default)]
    omits_root: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Export {
    layers: Vec<PathBuf>,
    upper: Option<PathBuf>,
    #[serde(default)]
    compression: Packing,
    /// Leaves out the entry `./`.
    #[serde(default)]
    omits_root: bool,
    /// Only this of the one layer, which may be the root of a running container.
    #[serde(default)]
    part: Option<Part>,
}

#[derive(Deserialize)]
struct Part {
    path: String,
    /// Its name in the archive; empty: a directory's entries stand for themselves.
    name: String,
    /// Directories, relative to `path`, whose contents are left out.
    #[serde(default)]
    unread: Vec<String>,
}

/// Most layers of one root, as overlayfs takes them.
const LAYERS_MAX: usize = 500;

/// Writes `{upper, compression}`, an upper directory of overlayfs, as a layer: whiteouts and opaque directories as `.wh.` files (OCI
/// image-spec), the same bytes for the same tree. `ready` is called before the first byte.
///
/// Answers `{digest, size, diffId, bytes, files}`: of the archive as written, and of its tar. `not-found` without the directory,
/// `invalid` for what no layer can say: names that begin with `.wh.`, parts that lie elsewhere (redirect_dir, metacopy), limits.
pub fn diff(body: &Value, ready: &dyn Fn(), out: &mut dyn Write) -> Result<Value, Failure> {
    let request: Diff = read("diff", body)?;
    let doing = format!("packing the changes in {}", request.upper.display());
    pack(
        &[request.upper],
        true,
        request.omits_root,
        request.compression,
        ready,
        out,
    )
    .map_err(|error| error.into_failure(&doing))
}

/// Writes `{layers, upper, compression}`, layers from the lowest on and an upper directory or none, as the one tree that they show.
/// With `part`, what is at a path of the only one. Answers and fails as `diff` does.
pub fn export(body: &Value, ready: &dyn Fn(), out: &mut dyn Write) -> Result<Value, Failure> {
    let request: Export = read("export", body)?;
    let mut paths = request.layers;
    paths.extend(request.upper);
    let doing = match paths.last() {
        Some(top) => format!("exporting {} layers up to {}", paths.len(), top.display()),
        None => "exporting a root".into(),
    };
    if paths.is_empty() {
        return Err(Failure::invalid(
            doing,
            "there is neither a layer nor an upper directory",
        ));
    }
    if paths.len() > LAYERS_MAX {
        return Err(Failure::invalid(
            doing,
            format!("more than {LAYERS_MAX} layers"),
        ));
    }
    if let Some(part) = &request.part {
        let [root] = paths.as_slice() else {
            return Err(Failure::invalid(doing, "a part is of one directory"));
        };
        let (path, name) = (part.path.as_bytes(), part.name.as_bytes());
        let out = Late { ready, out };
        return open(root)
            .and_then(|root| diff::write_part(root.as_fd(), path, name, &part.unread, out))
            .map(|written| json!(written))
            .map_err(|error| {
                error.into_failure(&format!("copying {:?} of a container", part.path))
            });
    }
    pack(
        &paths,
        false,
        request.omits_root,
        request.compression,
        ready,
        out,
    )
    .map_err(|error| error.into_failure(&doing))
}

/// Writes directories, the lowest first, as `diff::write` does.
fn pack(
    paths: &[PathBuf],
    alone: bool,
    omits_root: bool,
    packing: Packing,
    ready: &dyn Fn(),
    out: &mut dyn Write,
) -> Result<Value, LayerError> {
    let layers: Result<_, _> = paths.iter().rev().map(|path| open(path)).collect();
    let layers = layers?;
    ready();
    Ok(json!(diff::write(layers, alone, omits_root, packing, out)?))
}

/// Says that it is ready before its first byte: until then what is missing is a plain refusal.
struct Late<'a> {
    ready: &'a dyn Fn(),
    out: &'a mut dyn Write,
}

impl Write for Late<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        static NOTHING: fn() = || {};
        std::mem::replace(&mut self.ready, &NOTHING)();
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn read<T: DeserializeOwned>(call: &str, body: &Value) -> Result<T, Failure> {
    T::deserialize(body)
        .map_err(|error| Failure::invalid(format!("reading the call {call}"), error.to_string()))
}

fn open(path: &Path) -> Result<std::os::fd::OwnedFd, LayerError> {
    sys::open_directory(path).map_err(|error| LayerError::of_directory(path, &error))
}
