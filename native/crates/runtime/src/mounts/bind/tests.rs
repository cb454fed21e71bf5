use super::*;
use crate::mount_options::parse;

fn of(options: &[&str], userns: bool) -> (u64, u64) {
    let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
    let whole = exactly(&parse("/x", &options).expect("options"), userns);
    (whole.set, whole.clear)
}

#[test]
fn exactly_clears_what_is_not_named_unless_nothing_is() {
    assert_eq!(
        of(&["rbind", "rprivate", "norelatime", "atime"], false),
        (0, 0)
    );
    assert_eq!(of(&["bind", "rw"], false), (0, NAMED_ONLY));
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
fn loosened_tells_what_a_user_namespace_keeps() {
    assert!(loosened(libc::ST_RDONLY | libc::ST_NODEV, libc::ST_NODEV));
    assert!(loosened(libc::ST_NOATIME, libc::ST_RELATIME));
    assert!(loosened(0, libc::ST_NODIRATIME));
    assert!(!loosened(
        libc::ST_NOEXEC,
        libc::ST_NOEXEC | libc::ST_RDONLY
    ));
}

#[test]
fn exactly_leaves_access_times_alone_in_a_user_namespace_unless_a_kind_is_named() {
    assert_eq!(
        of(&["bind", "diratime"], true),
        (0, libc::MOUNT_ATTR_NOSYMFOLLOW)
    );
    let (set, clear) = of(&["bind", "strictatime"], true);
    assert_eq!(set, libc::MOUNT_ATTR_STRICTATIME);
    assert_ne!(clear & libc::MOUNT_ATTR__ATIME, 0);
}

#[test]
fn exactly_has_one_kind_of_access_times() {
    let (set, clear) = of(&["bind", "nodiratime"], false);
    assert_eq!(set, libc::MOUNT_ATTR_NODIRATIME);
    assert_eq!(clear, NAMED_ONLY | libc::MOUNT_ATTR__ATIME);
    let (set, clear) = of(&["bind", "strictatime"], false);
    assert_eq!(set, libc::MOUNT_ATTR_STRICTATIME);
    assert_eq!(
        clear,
        NAMED_ONLY | libc::MOUNT_ATTR__ATIME | libc::MOUNT_ATTR_NODIRATIME
    );
}
