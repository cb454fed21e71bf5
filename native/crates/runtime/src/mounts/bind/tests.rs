use super::*;
use crate::mount_options::parse;

fn of(options: &[&str], userns: bool) -> (u64, u64) {
    let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
    let whole = exact_attributes(&parse("/x", &options).expect("options"), userns);
    (whole.set, whole.clear)
}

#[test]
fn exact_attributes_clears_unspecified_ones_if_any_is_specified() {
    assert_eq!(
        of(&["rbind", "rprivate", "norelatime", "atime"], false),
        (0, 0)
    );
    assert_eq!(of(&["bind", "rw"], false), (0, EXPLICIT_ATTRIBUTES));
    assert_eq!(
        of(&["bind", "ro", "nosuid"], false),
        (
            libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID,
            libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOEXEC | libc::MOUNT_ATTR_NOSYMFOLLOW
        )
    );
    assert_eq!(
        of(&["bind", "ro"], true),
        (libc::MOUNT_ATTR_RDONLY, libc::MOUNT_ATTR_NOSYMFOLLOW)
    );
}

#[test]
fn lifts_locked_flags_detects_changes_that_a_user_namespace_forbids() {
    assert!(changes_locked_flags(
        libc::ST_RDONLY | libc::ST_NODEV,
        libc::ST_NODEV
    ));
    assert!(changes_locked_flags(libc::ST_NOATIME, libc::ST_RELATIME));
    assert!(changes_locked_flags(0, libc::ST_NODIRATIME));
    assert!(!changes_locked_flags(
        libc::ST_NOEXEC,
        libc::ST_NOEXEC | libc::ST_RDONLY
    ));
}

#[test]
fn exact_attributes_keeps_the_atime_mode_in_a_user_namespace_unless_specified() {
    assert_eq!(
        of(&["bind", "diratime"], true),
        (0, libc::MOUNT_ATTR_NOSYMFOLLOW)
    );
    let (set, clear) = of(&["bind", "strictatime"], true);
    assert_eq!(set, libc::MOUNT_ATTR_STRICTATIME);
    assert_ne!(clear & libc::MOUNT_ATTR__ATIME, 0);
}

#[test]
fn exact_attributes_selects_a_single_atime_mode() {
    let (set, clear) = of(&["bind", "nodiratime"], false);
    assert_eq!(set, libc::MOUNT_ATTR_NODIRATIME);
    assert_eq!(clear, EXPLICIT_ATTRIBUTES | libc::MOUNT_ATTR__ATIME);
    let (set, clear) = of(&["bind", "strictatime"], false);
    assert_eq!(set, libc::MOUNT_ATTR_STRICTATIME);
    assert_eq!(
        clear,
        EXPLICIT_ATTRIBUTES | libc::MOUNT_ATTR__ATIME | libc::MOUNT_ATTR_NODIRATIME
    );
}
