//! Parses the mount options of mount(8) and runtime-spec into mount attributes, propagation
//! settings and filesystem data.

use shoal_protocol::Failure;

/// The parsed options of a mount.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// The `MOUNT_ATTR_*` flags to set and clear on the mount itself. A bind mount inherits
    /// unspecified flags from its source.
    pub set: u64,
    pub clear: u64,
    /// The attributes that also apply to all submounts, such as `rro`.
    pub set_recursive: u64,
    pub clear_recursive: u64,
    /// The filesystem's `MS_*` flags that have no mount attribute (`sync`, `dirsync` and others).
    pub flags: libc::c_ulong,
    /// The propagation changes in order: `MS_SHARED`, `MS_SLAVE`, `MS_PRIVATE` or `MS_UNBINDABLE`,
    /// and whether the change is recursive.
    pub propagation: Vec<(u64, bool)>,
    pub bind: bool,
    pub recursive: bool,
    /// Whether to modify the existing mount at the destination.
    pub remount: bool,
    /// Whether to populate a tmpfs with the image's contents at the destination.
    pub copy_up: bool,
    /// Set for an ID-mapped mount. The value is whether the mapping is recursive.
    pub idmap: Option<bool>,
    /// The ID mappings in crun's syntax: `idmap=uids=0-1000-10#10-2000-5;gids=@0-0-10` (see
    /// `id_maps`).
    pub id_maps: Option<String>,
    /// Whether a source that is a symlink is recreated as a symlink in the container (a crun
    /// extension).
    pub copy_symlink: bool,
    /// Whether to avoid following a symlink in the last component of the source (a crun extension).
    pub source_nofollow: bool,
    /// Whether to avoid following a symlink in the last component of the destination (a crun
    /// extension).
    pub target_nofollow: bool,
    /// Filesystem-specific options, such as `size=64m` or `newinstance`. Bind mounts ignore them.
    pub data: Vec<(String, Option<String>)>,
}

impl Options {
    /// Returns whether the mount is read-only.
    pub fn readonly(&self) -> bool {
        (self.set | self.set_recursive) & libc::MOUNT_ATTR_RDONLY != 0
    }

    /// Returns whether any non-recursive mount attribute is set or cleared.
    pub fn has_attributes(&self) -> bool {
        (self.set, self.clear) != (0, 0)
    }

    /// Returns whether the filesystem-specific options include `key`.
    pub fn has_data(&self, key: &str) -> bool {
        self.data.iter().any(|(name, _)| name == key)
    }
}

#[derive(Clone, Copy)]
enum Effect {
    Ignored,
    Set(u64),
    Clear(u64),
    SetAll(u64),
    ClearAll(u64),
    /// A value for the access time mode. The modes are mutually exclusive.
    Atime(u64),
    AtimeAll(u64),
    /// Cancels an earlier `noatime`, without changing the access time mode that a bind mount
    /// inherits.
    CancelNoatime,
    Flag(libc::c_ulong),
    ClearFlag(libc::c_ulong),
    Propagation(u64, bool),
    Bind(bool),
    Remount,
    CopyUp,
    Idmap(bool),
    CopySymlink,
    SourceNofollow,
    TargetNofollow,
}

use Effect as M;

/// All options that are not passed to the filesystem as data. The table must be sorted for binary
/// search. `features` lists it in this order.
const TABLE: [(&str, Effect); 67] = [
    ("acl", M::Flag(libc::MS_POSIXACL)),
    ("async", M::ClearFlag(libc::MS_SYNCHRONOUS)),
    ("atime", M::CancelNoatime),
    ("bind", M::Bind(false)),
    ("copy-symlink", M::CopySymlink),
    ("defaults", M::Ignored),
    ("dest-nofollow", M::TargetNofollow),
    ("dev", M::Clear(libc::MOUNT_ATTR_NODEV)),
    ("diratime", M::Clear(libc::MOUNT_ATTR_NODIRATIME)),
    ("dirsync", M::Flag(libc::MS_DIRSYNC)),
    ("exec", M::Clear(libc::MOUNT_ATTR_NOEXEC)),
    ("idmap", M::Idmap(false)),
    ("iversion", M::Flag(libc::MS_I_VERSION)),
    ("lazytime", M::Flag(libc::MS_LAZYTIME)),
    ("loud", M::ClearFlag(libc::MS_SILENT)),
    ("mand", M::Flag(libc::MS_MANDLOCK)),
    ("noacl", M::ClearFlag(libc::MS_POSIXACL)),
    ("noatime", M::Atime(libc::MOUNT_ATTR_NOATIME)),
    ("nodev", M::Set(libc::MOUNT_ATTR_NODEV)),
    ("nodiratime", M::Set(libc::MOUNT_ATTR_NODIRATIME)),
    ("noexec", M::Set(libc::MOUNT_ATTR_NOEXEC)),
    ("noiversion", M::ClearFlag(libc::MS_I_VERSION)),
    ("nolazytime", M::ClearFlag(libc::MS_LAZYTIME)),
    ("nomand", M::ClearFlag(libc::MS_MANDLOCK)),
    // relatime is the kernel's default, so there is no other mode to revert to.
    ("norelatime", M::Ignored),
    ("nostrictatime", M::Ignored),
    ("nosuid", M::Set(libc::MOUNT_ATTR_NOSUID)),
    ("nosymfollow", M::Set(libc::MOUNT_ATTR_NOSYMFOLLOW)),
    ("private", M::Propagation(libc::MS_PRIVATE, false)),
    ("ratime", M::AtimeAll(0)),
    ("rbind", M::Bind(true)),
    ("rdev", M::ClearAll(libc::MOUNT_ATTR_NODEV)),
    ("rdiratime", M::ClearAll(libc::MOUNT_ATTR_NODIRATIME)),
    ("relatime", M::Atime(0)),
    ("remount", M::Remount),
    ("rexec", M::ClearAll(libc::MOUNT_ATTR_NOEXEC)),
    ("ridmap", M::Idmap(true)),
    ("rnoatime", M::AtimeAll(libc::MOUNT_ATTR_NOATIME)),
    ("rnodev", M::SetAll(libc::MOUNT_ATTR_NODEV)),
    ("rnodiratime", M::SetAll(libc::MOUNT_ATTR_NODIRATIME)),
    ("rnoexec", M::SetAll(libc::MOUNT_ATTR_NOEXEC)),
    ("rnorelatime", M::AtimeAll(0)),
    ("rnostrictatime", M::AtimeAll(0)),
    ("rnosuid", M::SetAll(libc::MOUNT_ATTR_NOSUID)),
    ("rnosymfollow", M::SetAll(libc::MOUNT_ATTR_NOSYMFOLLOW)),
    ("ro", M::Set(libc::MOUNT_ATTR_RDONLY)),
    ("rprivate", M::Propagation(libc::MS_PRIVATE, true)),
    ("rrelatime", M::AtimeAll(0)),
    ("rro", M::SetAll(libc::MOUNT_ATTR_RDONLY)),
    ("rrw", M::ClearAll(libc::MOUNT_ATTR_RDONLY)),
    ("rshared", M::Propagation(libc::MS_SHARED, true)),
    ("rslave", M::Propagation(libc::MS_SLAVE, true)),
    ("rstrictatime", M::AtimeAll(libc::MOUNT_ATTR_STRICTATIME)),
    ("rsuid", M::ClearAll(libc::MOUNT_ATTR_NOSUID)),
    ("rsymfollow", M::ClearAll(libc::MOUNT_ATTR_NOSYMFOLLOW)),
    ("runbindable", M::Propagation(libc::MS_UNBINDABLE, true)),
    ("rw", M::Clear(libc::MOUNT_ATTR_RDONLY)),
    ("shared", M::Propagation(libc::MS_SHARED, false)),
    ("silent", M::Flag(libc::MS_SILENT)),
    ("slave", M::Propagation(libc::MS_SLAVE, false)),
    ("src-nofollow", M::SourceNofollow),
    ("strictatime", M::Atime(libc::MOUNT_ATTR_STRICTATIME)),
    ("suid", M::Clear(libc::MOUNT_ATTR_NOSUID)),
    ("symfollow", M::Clear(libc::MOUNT_ATTR_NOSYMFOLLOW)),
    ("sync", M::Flag(libc::MS_SYNCHRONOUS)),
    ("tmpcopyup", M::CopyUp),
    ("unbindable", M::Propagation(libc::MS_UNBINDABLE, false)),
];

/// Options that fstab(5) tools and Docker use. They are not passed to the kernel.
const USERSPACE_OPTIONS: [&str; 5] = ["auto", "noauto", "nofail", "_netdev", "nouser"];

/// Returns the names of all recognized options, for `features`.
pub fn names() -> Vec<&'static str> {
    TABLE.iter().map(|(name, _)| *name).collect()
}

/// Parses a `rootfsPropagation` value into its `MS_*` flag and whether it is recursive. Returns
/// `None` if it is not a propagation type.
pub fn propagation(name: &str) -> Option<(u64, bool)> {
    match find_effect(name)? {
        M::Propagation(kind, recursive) => Some((kind, recursive)),
        _ => None,
    }
}

fn find_effect(option: &str) -> Option<Effect> {
    match TABLE.binary_search_by(|(name, _)| (*name).cmp(option)) {
        Ok(index) => Some(TABLE[index].1),
        Err(_) => USERSPACE_OPTIONS.contains(&option).then_some(M::Ignored),
    }
}

/// Parses a mount's options. Later options override earlier ones. Unrecognized options are passed
/// to the filesystem as data.
pub fn parse(destination: &str, options: &[String]) -> Result<Options, Failure> {
    let mut parsed = Options::default();
    for option in options {
        if option.contains('\0') {
            return Err(Failure::invalid(
                format!("reading the options of the mount on {destination:?}"),
                format!("option {option:?} contains a NUL byte"),
            ));
        }
        match find_effect(option) {
            Some(effect) => apply(&mut parsed, effect),
            None if option.is_empty() => {}
            None if option.starts_with("idmap=") || option.starts_with("ridmap=") => {
                parsed.idmap = Some(option.starts_with('r'));
                let (_, text) = option.split_once('=').unwrap_or_default();
                parsed.id_maps = Some(text.to_owned());
            }
            None => parsed.data.push(match option.split_once('=') {
                Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
                None => (option.clone(), None),
            }),
        }
    }
    Ok(parsed)
}

fn apply(parsed: &mut Options, effect: Effect) {
    let mut change_top =
        |to_set, to_clear| change(&mut parsed.set, &mut parsed.clear, to_set, to_clear);
    let mut change_recursive = |to_set, to_clear| {
        change(
            &mut parsed.set_recursive,
            &mut parsed.clear_recursive,
            to_set,
            to_clear,
        )
    };
    match effect {
        M::Ignored => {}
        M::Set(bits) => change_top(bits, 0),
        M::Clear(bits) => change_top(0, bits),
        M::Atime(value) => change_top(value, libc::MOUNT_ATTR__ATIME),
        M::CancelNoatime => {
            if parsed.set & libc::MOUNT_ATTR__ATIME == libc::MOUNT_ATTR_NOATIME {
                parsed.set &= !libc::MOUNT_ATTR__ATIME;
            }
        }
        M::SetAll(bits) => change_recursive(bits, 0),
        M::ClearAll(bits) => change_recursive(0, bits),
        M::AtimeAll(value) => change_recursive(value, libc::MOUNT_ATTR__ATIME),
        M::Flag(flag) => parsed.flags |= flag,
        M::ClearFlag(flag) => parsed.flags &= !flag,
        M::Propagation(kind, recursive) => parsed.propagation.push((kind, recursive)),
        M::Bind(recursive) => {
            parsed.bind = true;
            parsed.recursive |= recursive;
        }
        M::Remount => parsed.remount = true,
        M::CopyUp => parsed.copy_up = true,
        M::Idmap(recursive) => parsed.idmap = Some(recursive),
        M::CopySymlink => parsed.copy_symlink = true,
        M::SourceNofollow => parsed.source_nofollow = true,
        M::TargetNofollow => parsed.target_nofollow = true,
    }
}

/// Updates a pair of set and clear masks. The access time field must be cleared in order to be set.
/// Every other bit is either set or cleared.
fn change(set: &mut u64, clear: &mut u64, to_set: u64, to_clear: u64) {
    *set = (*set & !to_clear) | to_set;
    *clear = (*clear & !(to_set & !libc::MOUNT_ATTR__ATIME)) | to_clear;
}

#[cfg(test)]
mod tests;
