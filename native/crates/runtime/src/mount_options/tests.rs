use super::*;

fn read(options: &[&str]) -> Result<Options, Failure> {
    let options: Vec<String> = options.iter().map(|option| (*option).to_owned()).collect();
    parse("/x", &options)
}

#[test]
fn parse_separates_attributes_from_data() {
    let options = read(&[
        "nosuid",
        "strictatime",
        "mode=755",
        "size=65536k",
        "newinstance",
    ])
    .expect("options");
    assert_eq!(
        options.set,
        libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_STRICTATIME
    );
    assert_eq!(
        options.data,
        [
            ("mode".into(), Some("755".into())),
            ("size".into(), Some("65536k".into())),
            ("newinstance".into(), None)
        ]
    );
}

#[test]
fn parse_recognizes_bind_options() {
    let options = read(&["rbind", "ro", "rprivate", "rslave", "sync"]).expect("options");
    assert!(options.bind && options.recursive && options.readonly());
    assert_eq!(
        options.propagation,
        [(libc::MS_PRIVATE, true), (libc::MS_SLAVE, true)]
    );
    assert_eq!(options.set_recursive, 0, "ro is of the mount itself");
    let options = read(&["rbind", "size=3"]).expect("what crun and runc 1.1 take");
    assert!(options.has_data("size"));
    assert!(read(&["a\0b"]).is_err());
}

#[test]
fn the_later_option_wins() {
    let options = read(&["ro", "rw", "noexec", "suid", "nosuid"]).expect("options");
    assert_eq!(
        options.set,
        libc::MOUNT_ATTR_NOEXEC | libc::MOUNT_ATTR_NOSUID
    );
    assert_eq!(options.clear, libc::MOUNT_ATTR_RDONLY);
    let options = read(&["noatime", "strictatime"]).expect("options");
    assert_eq!(options.set, libc::MOUNT_ATTR_STRICTATIME);
    assert_eq!(options.clear, libc::MOUNT_ATTR__ATIME);
    let options = read(&["rnoatime", "rro", "rrw"]).expect("options");
    assert_eq!(options.set_recursive, libc::MOUNT_ATTR_NOATIME);
    assert_eq!(
        options.clear_recursive,
        libc::MOUNT_ATTR__ATIME | libc::MOUNT_ATTR_RDONLY
    );
}

#[test]
fn every_option_is_found_in_the_table() {
    assert!(TABLE.is_sorted_by(|(one, _), (next, _)| one < next));
    for name in names().into_iter().chain(USERSPACE_OPTIONS) {
        assert!(find_effect(name).is_some(), "{name}");
    }
    for name in ["", "zz", "_", "siz", "ro "] {
        assert!(find_effect(name).is_none(), "{name}");
    }
}

#[test]
fn propagation_accepts_only_the_eight_valid_names() {
    assert_eq!(propagation("rshared"), Some((libc::MS_SHARED, true)));
    for word in ["", "ro", "sharedd"] {
        assert_eq!(propagation(word), None, "{word}");
    }
}
