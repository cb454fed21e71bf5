use super::*;

fn list(entries: &[(&str, Option<&str>)]) -> Vec<oci::Namespace> {
    entries
        .iter()
        .map(|(kind, path)| oci::Namespace {
            kind: (*kind).into(),
            path: path.map(Into::into),
        })
        .collect()
}

#[test]
fn read_tells_new_joined_and_shared_apart() {
    let read = Namespaces::read(&list(&[
        ("mount", None),
        ("pid", Some("")),
        ("network", Some("/proc/1/ns/net")),
    ]))
    .expect("namespaces");
    assert!(read.makes(libc::CLONE_NEWNS) && read.makes(libc::CLONE_NEWPID));
    assert!(read.joins(libc::CLONE_NEWNET) && !read.makes(libc::CLONE_NEWNET));
    assert!(!read.has(libc::CLONE_NEWUTS) && !read.need_two_steps());
}

#[test]
fn need_two_steps_where_a_child_must_come_after_a_join() {
    for (entries, two) in [
        (vec![("user", None), ("pid", None)], false),
        (vec![("user", None), ("network", Some("/n"))], true),
        (vec![("user", Some("/u"))], true),
        (vec![("pid", Some("/p"))], true),
        (vec![("time", None)], true),
        (vec![("time", Some("/t"))], false),
    ] {
        let read = Namespaces::read(&list(&entries)).expect("namespaces");
        assert_eq!(read.need_two_steps(), two, "{entries:?}");
    }
}

#[test]
fn read_refuses_by_name() {
    for (entries, word) in [
        (vec![("nope", None)], "nope"),
        (vec![("pid", None), ("pid", Some("/p"))], "twice"),
        (vec![("pid", Some("p"))], "\"p\""),
    ] {
        let failure = Namespaces::read(&list(&entries)).expect_err(word);
        assert!(failure.to_string().contains(word), "{failure}");
    }
}
