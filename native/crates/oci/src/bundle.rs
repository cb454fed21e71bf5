//! Loads an OCI bundle directory and its config.json.

use crate::context::absolute;
use crate::error::CliError;
use shoal_protocol::describe;
use shoal_protocol::oci::Spec;
use shoal_runtime::filesystem;
use std::io::Read;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

/// The maximum size of config.json.
pub const CONFIG_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The name of the configuration file in a bundle.
const CONFIG: &str = "config.json";

/// A loaded bundle. Its configuration has been parsed but not yet validated.
pub struct Bundle {
    /// The absolute path of the bundle directory.
    pub path: String,
    pub spec: Spec,
    /// The absolute path of the root filesystem: `root.path`, resolved against the bundle
    /// directory.
    pub rootfs: PathBuf,
}

impl Bundle {
    /// Loads the bundle in `dir` (default: the working directory). `config` overrides the path of
    /// the configuration file and is resolved against `dir`.
    pub fn read(dir: Option<&str>, config: Option<&str>) -> Result<Self, CliError> {
        let path = absolute(dir.filter(|dir| !dir.is_empty()).unwrap_or("."))?;
        if !path.is_dir() {
            return Err(format!("opening --bundle {}: no such directory", path.display()).into());
        }
        let file = path.join(config.unwrap_or(CONFIG));
        let bytes = read(&file)?;
        let mut spec = Spec::parse(&bytes)?;
        if spec.root.path.is_empty() {
            return Err("reading config.json: root.path is missing; set it to the container's root directory".into());
        }
        let rootfs = absolute(&path.join(&spec.root.path).to_string_lossy())?;
        filesystem::resolve_sources(&mut spec, &path)?;
        Ok(Self {
            path: path.display().to_string(),
            spec,
            rootfs,
        })
    }
}

/// Reads a configuration file. Fails if it is not a regular file or exceeds the size limit.
pub fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    read_limited(path, |kind| kind.is_file())
}

/// Like `read`, but also accepts a pipe, as in `--process <(...)`.
pub fn read_file_or_pipe(path: &Path) -> Result<Vec<u8>, CliError> {
    read_limited(path, |kind| kind.is_file() || kind.is_fifo())
}

fn read_limited(
    path: &Path,
    is_allowed_type: impl Fn(std::fs::FileType) -> bool,
) -> Result<Vec<u8>, CliError> {
    let to_error = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::NotFound => CliError::new(format!(
            "JSON specification file {} not found",
            path.display()
        )),
        _ => CliError::new(format!("reading {}: {}", path.display(), describe(&error))),
    };
    let file = std::fs::File::open(path).map_err(to_error)?;
    let meta = file.metadata().map_err(to_error)?;
    if !is_allowed_type(meta.file_type()) {
        return Err(format!("reading {}: not a regular file", path.display()).into());
    }
    let mut bytes =
        Vec::with_capacity(usize::try_from(meta.len().min(CONFIG_BYTES_MAX)).unwrap_or(0) + 1);
    file.take(CONFIG_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(to_error)?;
    if bytes.len() as u64 > CONFIG_BYTES_MAX {
        return Err(format!(
            "reading {}: the file exceeds the limit of {CONFIG_BYTES_MAX} bytes",
            path.display()
        )
        .into());
    }
    Ok(bytes)
}
