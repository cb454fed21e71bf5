//! The root file system and mounts of a container (config.md "Root", "Mounts").

use super::field::config_struct;

config_struct! {
    /// The root file system. `path` is absolute or relative to the bundle. The resident core uses
    /// `Rootfs` instead of `path`.
    pub struct Root {
        pub path: String,
        pub readonly: bool,
    }
}

config_struct! {
    /// A mount, with options as in mount(8).
    pub struct Mount {
        pub destination: String,
        #[serde(rename = "type")]
        pub kind: String,
        pub source: String,
        pub options: Vec<String>,
        /// The ID mappings for an ID-mapped mount. Set both the UID and GID mappings, or neither.
        pub uid_mappings: Vec<IdMapping>,
        pub gid_mappings: Vec<IdMapping>,
    }
}

config_struct! {
    /// Maps a range of `size` user or group IDs between the container and the host.
    pub struct IdMapping {
        #[serde(rename = "containerID")]
        pub container_id: u32,
        #[serde(rename = "hostID")]
        pub host_id: u32,
        pub size: u32,
    }
}
