//! Creates, isolates, limits and destroys Linux containers. This crate is shared by the
//! long-running core and the OCI command line.

pub mod caps;
pub mod cgroup;
pub mod channel;
mod console;
pub mod create;
pub mod devices;
pub mod empty_mount_ns;
mod environment;
pub mod exec;
pub mod filesystem;
pub mod hooks;
pub mod host_check;
pub mod id;
mod init;
pub mod labels;
pub mod lookup;
pub mod mapped_overlay;
pub mod masks;
mod mount_helper;
pub mod mount_options;
pub mod mounts;
pub mod namespaces;
pub mod net_devices;
mod other_mount_ns;
pub mod plan;
pub mod proc;
mod program;
pub mod reaper;
pub mod rlimits;
pub mod root;
pub mod rootfs_path;
pub mod scheduling;
pub mod signals;
pub mod streams;
pub mod sys;
pub mod sysctl;
pub mod systemd;
pub mod user;
pub mod userns;

pub use shoal_net::program::output_within;
pub use shoal_seccomp::Program as Filter;
