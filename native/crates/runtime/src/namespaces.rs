//! Determines which namespaces a container creates, joins, or shares with its parent
//! (config-linux.md "Namespaces").

use shoal_protocol::{Failure, oci};

/// `CLONE_NEWTIME` from <linux/sched.h>, which unshare(2), setns(2) and clone3(2) accept.
pub const NEWTIME: i32 = 0x80;

/// The namespace types of the OCI specification, with their clone flags.
pub const KINDS: [(&str, i32); 8] = [
    ("mount", libc::CLONE_NEWNS),
    ("pid", libc::CLONE_NEWPID),
    ("network", libc::CLONE_NEWNET),
    ("uts", libc::CLONE_NEWUTS),
    ("ipc", libc::CLONE_NEWIPC),
    ("cgroup", libc::CLONE_NEWCGROUP),
    ("user", libc::CLONE_NEWUSER),
    ("time", NEWTIME),
];

/// An existing namespace to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespacePath {
    pub kind: i32,
    pub path: String,
}

/// The namespaces of a container. A type that is neither created nor joined is shared with the
/// parent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Namespaces {
    /// The `CLONE_NEW*` flags of the namespaces to create.
    pub new: i32,
    pub joins: Vec<NamespacePath>,
}

impl Namespaces {
    /// Parses the namespace list. Rejects unknown or duplicate types and relative paths.
    pub fn read(list: &[oci::Namespace]) -> Result<Self, Failure> {
        let mut parsed = Self::default();
        for namespace in list {
            let operation = || format!("reading linux.namespaces {:?}", namespace.kind);
            let kind = flag(&namespace.kind).ok_or_else(|| {
                Failure::invalid(
                    operation(),
                    format!("namespace type {:?} does not exist", namespace.kind),
                )
            })?;
            if parsed.has(kind) {
                return Err(Failure::invalid(operation(), "the type is listed twice"));
            }
            match namespace.path.as_deref().filter(|path| !path.is_empty()) {
                None => parsed.new |= kind,
                Some(path) if path.starts_with('/') && !path.contains('\0') => {
                    parsed.joins.push(NamespacePath {
                        kind,
                        path: path.to_owned(),
                    });
                }
                Some(path) => {
                    return Err(Failure::invalid(
                        operation(),
                        format!("path {path:?} is not absolute or contains a NUL byte"),
                    ));
                }
            }
        }
        Ok(parsed)
    }

    /// Returns whether a namespace of this type is created.
    pub fn creates(&self, kind: i32) -> bool {
        self.new & kind != 0
    }

    /// Returns whether an existing namespace of this type is joined.
    pub fn joins(&self, kind: i32) -> bool {
        self.joins.iter().any(|join| join.kind == kind)
    }

    /// Returns whether the configuration creates or joins a namespace of this type.
    pub fn has(&self, kind: i32) -> bool {
        self.creates(kind) || self.joins(kind)
    }

    /// Returns the flags of all created and joined namespaces, for setns(2).
    pub fn flags(&self) -> i32 {
        self.joins
            .iter()
            .fold(self.new, |all, join| all | join.kind)
    }

    /// Returns whether an intermediate process is needed between the parent and init. Entering a
    /// PID or time namespace affects only children, and a joined user namespace must own the
    /// namespaces that are created afterwards.
    pub fn needs_intermediate_process(&self) -> bool {
        self.creates(NEWTIME)
            || self.joins(libc::CLONE_NEWPID)
            || self.joins(libc::CLONE_NEWUSER)
            || (self.creates(libc::CLONE_NEWUSER) && !self.joins.is_empty())
    }
}

/// Returns the clone flag for an OCI namespace type.
pub fn flag(name: &str) -> Option<i32> {
    KINDS
        .iter()
        .find(|(candidate, _)| *candidate == name)
        .map(|(_, flag)| *flag)
}

/// Returns the OCI namespace type for a clone flag.
pub fn name(kind: i32) -> &'static str {
    KINDS
        .iter()
        .find(|(_, flag)| *flag == kind)
        .map_or("unknown", |(name, _)| name)
}

#[cfg(test)]
mod tests;
