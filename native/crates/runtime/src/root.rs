//! Mounts a container's root filesystem, either an overlay of image layers or a directory, in the
//! container's mount namespace.

use crate::sys::{FsContext, MountAttr, Syscall, file, has_errno};
use shoal_protocol::{Failure, WithContext, calls::Rootfs, ignore_missing};
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// The maximum number of layers that overlayfs supports.
pub const LAYERS_MAX: usize = 500;
/// mount(2) silently truncates its options to one page, including the final NUL byte. The smallest page has 4 KiB.
pub(crate) const MOUNT_OPTIONS_BYTES_MAX: usize = 4095;
/// The overlayfs option that disables syncing (Linux 5.10). This is safe because such a root is not
/// reused after a host crash. Without it, a container's exit syncs the entire backing filesystem,
/// and the next start has to wait for that.
const VOLATILE: &str = "volatile";
/// The overlayfs index option, which is turned off for a root with `keep` set. With an index, the
/// kernel rejects an `upper` directory that is still in use by a previous mount that is being torn
/// down.
const INDEX: &str = "index";
/// The names of the subdirectories of `Rootfs::directory`.
pub const UPPER: &str = "upper";
pub const WORK: &str = "work";
/// The lower directory for a root that has no layers.
const EMPTY: &str = "empty";

/// The source of a container's root filesystem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RootSource {
    /// An overlay of unpacked layers with a writable layer on top.
    Overlay(Rootfs),
    /// A host directory, given as an absolute path.
    Directory(PathBuf),
}

/// Rejects invalid paths, and paths that refer to the host's root directory.
pub fn validate(root: &RootSource) -> Result<(), Failure> {
    let check = |field: &str, path: &str| {
        if crate::rootfs_path::components(&format!("reading {field}"), path)?.is_empty() {
            return Err(Failure::invalid(
                format!("reading {field}"),
                format!("path {path:?} is the root of the host"),
            ));
        }
        Ok(())
    };
    let rootfs = match root {
        RootSource::Overlay(rootfs) => rootfs,
        RootSource::Directory(path) => {
            let text = path.to_str().ok_or_else(|| {
                Failure::invalid(
                    "reading root.path",
                    format!("{} is not UTF-8", path.display()),
                )
            })?;
            return check("root.path", text);
        }
    };
    if rootfs.mount_label.contains(['"', '\0']) {
        return Err(Failure::invalid(
            "reading rootfs.mountLabel",
            format!("{:?} contains a quote or a NUL byte", rootfs.mount_label),
        ));
    }
    if rootfs.layers.len() > LAYERS_MAX {
        return Err(Failure::invalid(
            "reading rootfs.layers",
            format!(
                "{} layers exceed the limit of {LAYERS_MAX}",
                rootfs.layers.len()
            ),
        ));
    }
    rootfs
        .layers
        .iter()
        .chain([&rootfs.directory])
        .try_for_each(|path| check("rootfs", path))
}

/// Returns the directory that is deleted with the container: the whole root directory, or only
/// `work` if `rootfs.keep` is set.
pub fn disposable_dir(rootfs: &Rootfs) -> PathBuf {
    let directory = PathBuf::from(&rootfs.directory);
    if rootfs.keep {
        directory.join(WORK)
    } else {
        directory
    }
}

/// Creates the `upper` and `work` directories. `upper` determines the mode of the container's `/`
/// (0755 with the caller's umask). The parent directory may already exist, but these two must not,
/// unless the root is kept. In that case, `upper` is reused.
pub fn prepare(rootfs: &Rootfs) -> Result<(), Failure> {
    let dir = Path::new(&rootfs.directory);
    let create_dir_in_root = |name: &str| match fs::create_dir(dir.join(name)) {
        Err(error) if rootfs.keep && error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result.context(format_args!("creating {}/{name}", dir.display())),
    };
    let mut builder = fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
        .recursive(true)
        .create(dir)
        .context(format_args!("creating rootfs.directory {}", dir.display()))?;
    if rootfs.keep {
        // Files that an earlier mount left in `work` can make the next mount fail.
        remove_dirs(rootfs)?;
    }
    create_dir_in_root(UPPER)?;
    create_dir_in_root(WORK)?;
    if rootfs.layers.is_empty() {
        create_dir_in_root(EMPTY)?;
    }
    Ok(())
}

/// Mounts the root in the current mount namespace and returns it. `attributes` holds additional
/// `MOUNT_ATTR_*` flags. If `is_slave` is set, the root keeps receiving the host's mounts under its
/// directory. This requires that all mounts in the namespace are already slaves.
pub fn mount(
    calls: &dyn Syscall,
    source: &RootSource,
    attributes: u64,
    is_slave: bool,
) -> Result<OwnedFd, Failure> {
    match source {
        RootSource::Overlay(rootfs) => mount_overlay(calls, rootfs, &rootfs.directory, attributes),
        RootSource::Directory(path) => mount_directory(calls, path, attributes, is_slave),
    }
}

/// Creates a detached mount of the root, for use in another mount namespace. Requires Linux 6.8 or
/// later.
pub fn detached(calls: &dyn Syscall, rootfs: &Rootfs, attributes: u64) -> io::Result<OwnedFd> {
    let empty = format!("{}/{EMPTY}", rootfs.directory);
    overlay(calls, &lower_dirs(rootfs, &empty), rootfs, attributes).map_err(|(error, _)| error)
}

/// Attaches a detached root at `mount_point`.
pub fn attach(
    calls: &dyn Syscall,
    mount_point: &Path,
    tree: BorrowedFd<'_>,
) -> Result<(), Failure> {
    let path = mount_point.to_string_lossy();
    let attempt = || -> io::Result<()> {
        let target = calls.open(&path, libc::O_PATH | libc::O_DIRECTORY)?;
        calls.move_mount(tree, target.as_fd())
    };
    attempt().context(format_args!("attaching the root filesystem at {path:?}"))
}

/// Removes the directories that `prepare` created, if they exist. `upper` is preserved if the root
/// is kept.
pub fn remove_dirs(rootfs: &Rootfs) -> Result<(), Failure> {
    let names: &[&str] = if rootfs.keep {
        &[WORK, EMPTY]
    } else {
        &[UPPER, WORK, EMPTY]
    };
    for name in names {
        let path = Path::new(&rootfs.directory).join(name);
        let removed = ignore_missing(fs::remove_dir_all(&path));
        removed.context(format_args!("removing {}", path.display()))?;
    }
    Ok(())
}

/// Returns the lower directories with the topmost layer first, as the kernel expects.
fn lower_dirs<'a>(rootfs: &'a Rootfs, empty: &'a str) -> Vec<&'a str> {
    if rootfs.layers.is_empty() {
        vec![empty]
    } else {
        rootfs.layers.iter().rev().map(String::as_str).collect()
    }
}

/// Returns the path at which the root is mounted.
pub fn mount_point(source: &RootSource) -> &Path {
    match source {
        RootSource::Overlay(rootfs) => Path::new(&rootfs.directory),
        RootSource::Directory(path) => path,
    }
}

/// Bind-mounts the directory onto itself, including its submounts.
fn mount_directory(
    calls: &dyn Syscall,
    path: &Path,
    attributes: u64,
    is_slave: bool,
) -> Result<OwnedFd, Failure> {
    let operation = || format!("mounting root.path {path:?}");
    let text = path
        .to_str()
        .ok_or_else(|| Failure::invalid(operation(), "it is not UTF-8; rename it"))?;
    let directory =
        calls
            .open(text, libc::O_PATH | libc::O_DIRECTORY)
            .map_err(|error| match error.raw_os_error() {
                Some(libc::ENOENT) => Failure::invalid(
                    operation(),
                    "there is no such directory; create the root filesystem there",
                ),
                Some(libc::ENOTDIR) => Failure::invalid(operation(), "it is not a directory"),
                _ => Failure::io(operation(), &error),
            })?;
    let attempt = || -> io::Result<OwnedFd> {
        let tree = calls.open_tree(directory.as_fd(), true)?;
        let change = MountAttr {
            set: attributes,
            // pivot_root(2) rejects a shared root, and the container's mounts must not propagate to
            // the host.
            propagation: if is_slave {
                libc::MS_SLAVE
            } else {
                libc::MS_PRIVATE
            },
            ..MountAttr::default()
        };
        calls.mount_setattr(tree.as_fd(), &change, false)?;
        calls.move_mount(tree.as_fd(), directory.as_fd())?;
        Ok(tree)
    };
    attempt().map_err(|error| Failure::io(operation(), &error))
}

/// Mounts the overlay on the directory `dir`.
pub fn mount_overlay(
    calls: &dyn Syscall,
    rootfs: &Rootfs,
    dir: &str,
    attributes: u64,
) -> Result<OwnedFd, Failure> {
    let empty = format!("{}/{EMPTY}", rootfs.directory);
    let layers = lower_dirs(rootfs, &empty);
    let operation = || format!("mounting an overlay of {} layers on {dir:?}", layers.len());
    match overlay(calls, &layers, rootfs, attributes) {
        Ok(root) => {
            let target = calls
                .open(dir, libc::O_PATH | libc::O_DIRECTORY)
                .context(format_args!("opening {dir:?}"))?;
            calls
                .move_mount(root.as_fd(), target.as_fd())
                .map_err(|error| Failure::io(operation(), &error))?;
            Ok(root)
        }
        // Linux before 6.8 has no `lowerdir+`, and fsconfig(2) accepts no path of more than 255 bytes.
        Err((error, _)) if has_errno(&error, libc::EINVAL) => {
            let to_failure = |error| overlay_failure(calls, &layers, operation(), &error, None);
            let options = MountOptions::new(calls, &layers, rootfs).map_err(to_failure)?;
            if options.text.len() > MOUNT_OPTIONS_BYTES_MAX {
                return Err(Failure::invalid(
                    operation(),
                    format!(
                        "the mount options need {} bytes, but mount(2) accepts {MOUNT_OPTIONS_BYTES_MAX}; use an image with fewer layers, or Linux 6.8 or later with layer paths of at most 255 bytes",
                        options.text.len()
                    ),
                ));
            }
            let root =
                mount_overlay_legacy(calls, &options, dir, attributes).map_err(to_failure)?;
            expect_writable(calls, &root, &rootfs.directory).map_err(to_failure)?;
            Ok(root)
        }
        Err((error, kernel_message)) => Err(overlay_failure(
            calls,
            &layers,
            operation(),
            &error,
            kernel_message,
        )),
    }
}

/// Builds the error for a failed overlay mount, naming a missing layer if there is one. Layers are
/// checked only after a failure.
fn overlay_failure(
    calls: &dyn Syscall,
    layers: &[&str],
    operation: String,
    error: &io::Error,
    kernel_message: Option<String>,
) -> Failure {
    for layer in layers {
        if calls.open(layer, libc::O_PATH | libc::O_DIRECTORY).is_err() {
            return Failure::invalid(
                "mounting the root",
                format!("layer {layer:?} is not a directory on this node; unpack it first"),
            );
        }
    }
    let mut failure = Failure::io(operation, error);
    if let Some(kernel_message) = kernel_message {
        failure.message = format!("{}: {kernel_message}", failure.message);
    }
    failure
}

fn overlay(
    calls: &dyn Syscall,
    layers: &[&str],
    rootfs: &Rootfs,
    attributes: u64,
) -> Result<OwnedFd, (io::Error, Option<String>)> {
    let dir = &rootfs.directory;
    let context = FsContext::new(calls, "overlay").map_err(|error| (error, None))?;
    let configure = || -> io::Result<()> {
        context.set("source", "overlay")?;
        if rootfs.keep {
            context.set(INDEX, "off")?;
        } else {
            context.flag(VOLATILE)?;
        }
        if !rootfs.mount_label.is_empty() {
            context.set("context", &rootfs.mount_label)?;
        }
        for layer in layers {
            context.set("lowerdir+", layer)?;
        }
        context.set("upperdir", &format!("{dir}/{UPPER}"))?;
        context.set("workdir", &format!("{dir}/{WORK}"))
    };
    configure().map_err(|error| (error, context.kernel_message()))?;
    let root = context
        .mount(attributes)
        .map_err(|error| (error, context.kernel_message()))?;
    expect_writable(calls, &root, dir).map_err(|error| (error, None))?;
    Ok(root)
}

/// Fails if the overlay came up read-only, which happens if it cannot create its directory in
/// `work` (for example, on a full disk). A probe mkdir recovers the underlying error.
fn expect_writable(calls: &dyn Syscall, root: &OwnedFd, dir: &str) -> io::Result<()> {
    if !calls.is_read_only(root.as_fd())? {
        return Ok(());
    }
    let work = calls.open(&format!("{dir}/{WORK}"), libc::O_PATH | libc::O_DIRECTORY)?;
    calls.mkdirat(work.as_fd(), "probe", 0o700)?;
    Err(io::Error::from_raw_os_error(libc::EROFS))
}

/// The options of an overlay for mount(2).
struct MountOptions {
    text: String,
    /// The descriptors that `text` refers to. They must stay open until the overlay is mounted.
    _layers: Vec<OwnedFd>,
}

impl MountOptions {
    /// Names the layers by their paths if these fit, and otherwise as `/proc/self/fd/N`, which leaves room for about 200 layers.
    fn new(calls: &dyn Syscall, layers: &[&str], rootfs: &Rootfs) -> io::Result<Self> {
        let text = options_text(layers.iter().map(|layer| escape_path(layer)), rootfs);
        if text.len() <= MOUNT_OPTIONS_BYTES_MAX {
            return Ok(Self {
                text,
                _layers: Vec::new(),
            });
        }
        let opened = layers
            .iter()
            .map(|layer| calls.open(layer, libc::O_PATH | libc::O_DIRECTORY))
            .collect::<io::Result<Vec<_>>>()?;
        Ok(Self {
            text: options_text(opened.iter().map(file::proc_path), rootfs),
            _layers: opened,
        })
    }
}

fn options_text(layers: impl Iterator<Item = String>, rootfs: &Rootfs) -> String {
    let lower_dirs = layers.collect::<Vec<_>>().join(":");
    let dir = escape_path(&rootfs.directory);
    let mode = if rootfs.keep {
        format!("{INDEX}=off")
    } else {
        VOLATILE.to_owned()
    };
    let label = label_option(&rootfs.mount_label);
    format!("lowerdir={lower_dirs},upperdir={dir}/{UPPER},workdir={dir}/{WORK},{mode}{label}")
}

/// Returns the text to append to the options of mount(2). A label is quoted, because it has commas.
pub(crate) fn label_option(label: &str) -> String {
    match label {
        "" => String::new(),
        label => format!(",context=\"{label}\""),
    }
}

fn escape_path(path: &str) -> String {
    path.replace('\\', "\\\\")
        .replace(':', "\\:")
        .replace(',', "\\,")
}

fn mount_overlay_legacy(
    calls: &dyn Syscall,
    options: &MountOptions,
    dir: &str,
    attributes: u64,
) -> io::Result<OwnedFd> {
    let flags = if attributes & libc::MOUNT_ATTR_NODEV != 0 {
        libc::MS_NODEV
    } else {
        0
    };
    calls.mount("overlay", dir, "overlay", flags, &options.text)?;
    calls.open(dir, libc::O_PATH | libc::O_DIRECTORY)
}

#[cfg(test)]
mod tests;
