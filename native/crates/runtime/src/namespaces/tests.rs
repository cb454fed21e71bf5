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
fn read_distinguishes_new_joined_and_shared_namespaces() {
    let read = Namespaces::read(&list(&[
        ("mount", None),
        ("pid", Some("")),
        ("network", Some("/proc/1/ns/net")),
    ]))
    .expect("namespaces");
    assert!(read.creates(libc::CLONE_NEWNS) && read.creates(libc::CLONE_NEWPID));
    assert!(read.joins(libc::CLONE_NEWNET) && !read.creates(libc::CLONE_NEWNET));
    assert!(!read.has(libc::CLONE_NEWUTS) && !read.needs_intermediate_process());
}

#[test]
fn an_intermediate_process_is_needed_if_a_clone_must_follow_a_join() {
    for (entries, two) in [
        (vec![("user", None), ("pid", None)], false),
        (vec![("user", None), ("network", Some("/n"))], true),
        (vec![("user", Some("/u"))], true),
        (vec![("pid", Some("/p"))], true),
        (vec![("time", None)], true),
        (vec![("time", Some("/t"))], false),
    ] {
        let read = Namespaces::read(&list(&entries)).expect("namespaces");
        assert_eq!(read.needs_intermediate_process(), two, "{entries:?}");
    }
}

#[test]
fn read_errors_name_the_invalid_namespace() {
    for (entries, word) in [
        (vec![("nope", None)], "nope"),
        (vec![("pid", None), ("pid", Some("/p"))], "twice"),
        (vec![("pid", Some("p"))], "\"p\""),
    ] {
        let failure = Namespaces::read(&list(&entries)).expect_err(word);
        assert!(failure.to_string().contains(word), "{failure}");
    }
}
