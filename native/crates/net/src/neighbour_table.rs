//! The size of the kernel's IPv4 neighbour (ARP) table.
//!
//! All network namespaces share one table of 1024 entries by default. The tasks of an overlay network fill it quickly, and the kernel
//! then drops packets.

use std::path::Path;
use std::{fs, io};

/// The kernel shows this directory only to threads in the initial network namespace.
const DIRECTORY: &str = "/proc/sys/net/ipv4/neigh/default";
/// The values that dockerd sets. The hard limit comes first, so that no threshold is raised above the next higher one.
const THRESHOLDS: [(&str, u64); 3] = [
    ("gc_thresh3", 65536),
    ("gc_thresh2", 49152),
    ("gc_thresh1", 8192),
];

/// Raises the thresholds that are too low. Does nothing unless the calling thread is in the initial network namespace.
pub fn raise_thresholds() -> io::Result<()> {
    raise_in(Path::new(DIRECTORY))
}

fn raise_in(directory: &Path) -> io::Result<()> {
    for (name, minimum) in THRESHOLDS {
        let path = directory.join(name);
        let current = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            read => read?,
        };
        if current
            .trim()
            .parse()
            .is_ok_and(|value: u64| value < minimum)
        {
            fs::write(&path, minimum.to_string())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_raised_but_never_lowered_or_created() {
        let directory = std::env::temp_dir().join(format!("shoal-neigh-{}", std::process::id()));
        fs::create_dir(&directory).expect("a temporary directory");
        let paths = ["gc_thresh1", "gc_thresh2", "gc_thresh3"].map(|name| directory.join(name));
        raise_in(&directory).expect("missing settings are not an error");
        assert!(paths.iter().all(|path| !path.exists()));
        for (before, after) in [
            (["128", "512", "1024"], ["8192", "49152", "65536"]),
            (["128", "131072", "262144"], ["8192", "131072", "262144"]),
        ] {
            for (path, value) in paths.iter().zip(before) {
                fs::write(path, format!("{value}\n")).expect("a setting");
            }
            raise_in(&directory).expect("the thresholds are raised");
            for (path, value) in paths.iter().zip(after) {
                assert_eq!(fs::read_to_string(path).expect("a setting").trim(), value);
            }
        }
        fs::remove_dir_all(&directory).expect("the directory is removed");
    }

    #[test]
    fn other_network_namespaces_have_no_thresholds() {
        match crate::namespace::inside_new(|| Ok(Path::new(DIRECTORY).join("gc_thresh3").exists()))
        {
            Ok(exists) => assert!(!exists),
            Err(error) => eprintln!("SKIPPED: network namespaces need root: {error}"),
        }
    }
}
