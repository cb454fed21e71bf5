//! Fuzzes mount options, cgroup paths, container IDs, sysctl keys and paths inside a root file
//! system.

use crate::{assert_one_line, parts};
use shoal_runtime::{cgroup, id, mount_options, rootfs_path, sysctl};
use std::collections::BTreeMap;

/// Checks that no accepted value can escape its directory, and that every error is a single line.
pub fn options_and_paths(bytes: &[u8]) {
    let [options, path, container_id, key, value] = parts(bytes).map(String::from_utf8_lossy);
    let options: Vec<String> = options.split(',').map(str::to_owned).collect();
    if let Err(failure) = mount_options::parse(&path, &options) {
        assert_one_line(&failure);
    }
    for systemd in [false, true] {
        match cgroup::paths::resolve(&path, systemd, &container_id) {
            Ok(resolved) => {
                assert!(
                    resolved.starts_with('/') && resolved.len() > 1,
                    "{resolved:?}"
                );
                let is_safe = |part: &str| {
                    !part.is_empty() && part != "." && part != ".." && part.len() <= 255
                };
                assert!(resolved[1..].split('/').all(is_safe), "{resolved:?}");
                cgroup::check_path(&resolved).expect("a resolved path");
            }
            Err(failure) => assert_one_line(&failure),
        }
    }
    match rootfs_path::components("reading a path", &path) {
        Ok(parts) => {
            let is_safe = |part: &String| {
                !part.is_empty() && part != ".." && part != "." && !part.contains(['/', '\0'])
            };
            assert!(parts.iter().all(is_safe), "{parts:?}");
        }
        Err(failure) => assert_one_line(&failure),
    }
    let cleaned = rootfs_path::clean(&path);
    assert!(
        cleaned
            .iter()
            .all(|part| !part.is_empty() && part != ".." && part != "."),
        "{cleaned:?}"
    );
    match id::check(&container_id) {
        Ok(()) => assert!(!container_id.contains(['/', '\0']) && !container_id.starts_with('.')),
        Err(failure) => assert_one_line(&failure),
    }
    let settings = BTreeMap::from([(key.clone().into_owned(), value.into_owned())]);
    // A container without its own namespaces may not change any sysctl.
    let failure = sysctl::validate(&settings, 0).expect_err("no namespace is owned");
    assert_one_line(&failure);
    if sysctl::validate(&settings, u64::MAX).is_ok() {
        // As in sysctl(8), the first slash or dot determines the separator. If that is a dot, a
        // slash within a name stands for a dot.
        let (separator, other) = match key.find(['.', '/']).map(|index| key.as_bytes()[index]) {
            Some(b'/') => ('/', '.'),
            _ => ('.', '/'),
        };
        let is_safe = |part: &str| {
            let part = if separator == '.' {
                part.replace(other, ".")
            } else {
                part.to_owned()
            };
            !part.is_empty() && part != "." && part != ".."
        };
        assert!(key.split(separator).all(is_safe), "{key:?}");
        assert!(
            ["net", "kernel", "fs"].contains(&key.split(separator).next().unwrap_or_default()),
            "{key:?}"
        );
    }
}
