//! The container's root: an overlay over its layers, or a directory, mounted inside the container's own mount namespace.

use crate::sys::{FsContext, MountAttr, Syscall, file, is};
use shoal_protocol::{Doing, Failure, calls::Rootfs, ignore_missing};
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

/// Most layers that overlayfs stacks.
pub const LAYERS_MAX: usize = 500;
/// mount(2) silently truncates its options to one page, including the final NUL byte. The smallest page has 4 KiB.
const MOUNT_OPTIONS_BYTES_MAX: usize = 4095;
/// A root is not used again when the machine has crashed, so that nothing of it need be on disk: without this a container's end writes out the
/// whole file system that its directory is on, and its next start waits for that (Linux 5.10).
const VOLATILE: &str = "volatile";
/// For a root that is kept: with an index the kernel refuses an `upper` that a mount which is just being taken down still has.
const INDEX: &str = "index";
/// Names below `Rootfs::directory`.
pub const UPPER: &str = "upper";
pub const WORK: &str = "work";
/// The only lower directory of a root without layers.
const EMPTY: &str = "empty";

/// Where the root comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RootSource {
    /// Unpacked layers under a writable one.
    Overlay(Rootfs),
    /// A directory of the host, by absolute path.
    Directory(PathBuf),
}

/// Refuses a root that is the host's own, or whose paths are none.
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
    if rootfs.layers.len() > LAYERS_MAX {
        return Err(Failure::invalid(
            "reading rootfs.layers",
            format!(
                "{} layers are over the limit of {LAYERS_MAX}",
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

/// The directory that goes when the container does: all of its root's, or only `work` of a root that is kept.
pub fn disposable(rootfs: &Rootfs) -> PathBuf {
    let directory = PathBuf::from(&rootfs.directory);
    if rootfs.keep {
        directory.join(WORK)
    } else {
        directory
    }
}

/// Makes `upper` (which gives the container's `/` its mode: 0755 by the caller's umask) and `work`; the directory itself may be there, they may not,
/// unless the root is kept: then `upper` is used as it is.
pub fn prepare(rootfs: &Rootfs) -> Result<(), Failure> {
    let dir = Path::new(&rootfs.directory);
    let make = |name: &str| match fs::create_dir(dir.join(name)) {
        Err(error) if rootfs.keep && error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made.doing(format_args!("making {}/{name}", dir.display())),
    };
    let mut private = fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut private, 0o700);
    private
        .recursive(true)
        .create(dir)
        .doing(format_args!("making rootfs.directory {}", dir.display()))?;
    if rootfs.keep {
        // Files of an earlier mount in `work` can make the next mount fail.
        remove_dirs(rootfs)?;
    }
    make(UPPER)?;
    make(WORK)?;
    if rootfs.layers.is_empty() {
        make(EMPTY)?;
    }
    Ok(())
}

/// Mounts the root in the current mount namespace and gives it. `attributes` are `MOUNT_ATTR_*` added to its own. A `listening` root goes on
/// to hear of the host's mounts below its directory; every mount of this namespace has been made a slave for that.
pub fn mount(
    calls: &dyn Syscall,
    source: &RootSource,
    attributes: u64,
    listening: bool,
) -> Result<OwnedFd, Failure> {
    match source {
        RootSource::Overlay(rootfs) => mount_overlay(calls, rootfs, attributes),
        RootSource::Directory(path) => mount_directory(calls, path, attributes, listening),
    }
}

/// A mount of the root that is attached nowhere, for another mount namespace. Only on Linux 6.8 and later.
pub fn detached(calls: &dyn Syscall, rootfs: &Rootfs, attributes: u64) -> io::Result<OwnedFd> {
    let empty = format!("{}/{EMPTY}", rootfs.directory);
    overlay(calls, &lower(rootfs, &empty), rootfs, attributes).map_err(|(error, _)| error)
}

/// Puts a root that was made detached where one that is mounted here would be.
pub fn attach(
    calls: &dyn Syscall,
    source: &RootSource,
    tree: BorrowedFd<'_>,
) -> Result<(), Failure> {
    let path = mount_point(source).to_string_lossy();
    let act = || -> io::Result<()> {
        let target = calls.open(&path, libc::O_PATH | libc::O_DIRECTORY)?;
        calls.move_mount(tree, target.as_fd())
    };
    act().doing(format_args!("putting the root on {path:?}"))
}

/// Takes back what `prepare` made, as far as it is there; a kept `upper` stays.
pub fn remove_dirs(rootfs: &Rootfs) -> Result<(), Failure> {
    let gone: &[&str] = if rootfs.keep {
        &[WORK, EMPTY]
    } else {
        &[UPPER, WORK, EMPTY]
    };
    for name in gone {
        let path = Path::new(&rootfs.directory).join(name);
        let removed = ignore_missing(fs::remove_dir_all(&path));
        removed.doing(format_args!("removing {}", path.display()))?;
    }
    Ok(())
}

/// The kernel wants the highest first.
fn lower<'a>(rootfs: &'a Rootfs, empty: &'a str) -> Vec<&'a str> {
    if rootfs.layers.is_empty() {
        vec![empty]
    } else {
        rootfs.layers.iter().rev().map(String::as_str).collect()
    }
}

/// Where the root is mounted.
pub fn mount_point(source: &RootSource) -> &Path {
    match source {
        RootSource::Overlay(rootfs) => Path::new(&rootfs.directory),
        RootSource::Directory(path) => path,
    }
}

/// The directory bound onto itself, with what is mounted below it.
fn mount_directory(
    calls: &dyn Syscall,
    path: &Path,
    attributes: u64,
    listening: bool,
) -> Result<OwnedFd, Failure> {
    let doing = || format!("mounting root.path {path:?}");
    let text = path
        .to_str()
        .ok_or_else(|| Failure::invalid(doing(), "it is not UTF-8; rename it"))?;
    let directory =
        calls
            .open(text, libc::O_PATH | libc::O_DIRECTORY)
            .map_err(|error| match error.raw_os_error() {
                Some(libc::ENOENT) => Failure::invalid(
                    doing(),
                    "there is no such directory; make the root file system there",
                ),
                Some(libc::ENOTDIR) => Failure::invalid(doing(), "it is not a directory"),
                _ => Failure::io(doing(), &error),
            })?;
    let act = || -> io::Result<OwnedFd> {
        let tree = calls.open_tree(directory.as_fd(), true)?;
        let change = MountAttr {
            set: attributes,
            // pivot_root(2) refuses a root that is shared, and nothing of ours may reach the host.
            propagation: if listening {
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
    act().map_err(|error| Failure::io(doing(), &error))
}

/// Mounts the overlay on `Rootfs::directory`.
fn mount_overlay(
    calls: &dyn Syscall,
    rootfs: &Rootfs,
    attributes: u64,
) -> Result<OwnedFd, Failure> {
    let dir = &rootfs.directory;
    let empty = format!("{dir}/{EMPTY}");
    let layers = lower(rootfs, &empty);
    let doing = || format!("mounting an overlay of {} layers on {dir:?}", layers.len());
    match overlay(calls, &layers, rootfs, attributes) {
        Ok(root) => {
            let target = calls
                .open(dir, libc::O_PATH | libc::O_DIRECTORY)
                .doing(format_args!("opening {dir:?}"))?;
            calls
                .move_mount(root.as_fd(), target.as_fd())
                .map_err(|error| Failure::io(doing(), &error))?;
            Ok(root)
        }
        // Linux before 6.8 has no `lowerdir+`, and fsconfig(2) accepts no path of more than 255 bytes.
        Err((error, _)) if is(&error, libc::EINVAL) => {
            let explain = |error| explained(calls, &layers, doing(), &error, None);
            let options = MountOptions::new(calls, &layers, rootfs).map_err(explain)?;
            if options.text.len() > MOUNT_OPTIONS_BYTES_MAX {
                return Err(Failure::invalid(
                    doing(),
                    format!(
                        "the mount options need {} bytes, but mount(2) accepts {MOUNT_OPTIONS_BYTES_MAX}; use an image with fewer layers, or Linux 6.8 or later with layer paths of at most 255 bytes",
                        options.text.len()
                    ),
                ));
            }
            overlay_by_options(calls, &options, dir, attributes).map_err(explain)
        }
        Err((error, kernel_message)) => {
            Err(explained(calls, &layers, doing(), &error, kernel_message))
        }
    }
}

/// The failure of an overlay: looked for only now, a layer that is missing is named.
fn explained(
    calls: &dyn Syscall,
    layers: &[&str],
    doing: String,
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
    let mut failure = Failure::io(doing, error);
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
    let draft = FsContext::new(calls, "overlay").map_err(|error| (error, None))?;
    let configure = || -> io::Result<()> {
        draft.set("source", "overlay")?;
        if rootfs.keep {
            draft.set(INDEX, "off")?;
        } else {
            draft.flag(VOLATILE)?;
        }
        for layer in layers {
            draft.set("lowerdir+", layer)?;
        }
        draft.set("upperdir", &format!("{dir}/{UPPER}"))?;
        draft.set("workdir", &format!("{dir}/{WORK}"))
    };
    configure().map_err(|error| (error, draft.kernel_message()))?;
    let root = draft
        .mount(attributes)
        .map_err(|error| (error, draft.kernel_message()))?;
    expect_writable(calls, &root, dir).map_err(|error| (error, None))?;
    Ok(root)
}

/// An overlay that cannot make its directory in `work` (a full disk) comes up read-only, which is found out here by its reason.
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
        let text = options_text(layers.iter().map(|layer| escaped(layer)), rootfs);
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
    let lower = layers.collect::<Vec<_>>().join(":");
    let dir = escaped(&rootfs.directory);
    let mode = if rootfs.keep {
        format!("{INDEX}=off")
    } else {
        VOLATILE.to_owned()
    };
    format!("lowerdir={lower},upperdir={dir}/{UPPER},workdir={dir}/{WORK},{mode}")
}

fn escaped(path: &str) -> String {
    path.replace('\\', "\\\\")
        .replace(':', "\\:")
        .replace(',', "\\,")
}

fn overlay_by_options(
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
    let root = calls.open(dir, libc::O_PATH | libc::O_DIRECTORY)?;
    expect_writable(calls, &root, dir)?;
    Ok(root)
}
