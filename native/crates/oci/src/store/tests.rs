use super::*;

struct Scratch(Root);

impl Scratch {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("shoal-store-{name}-{}", std::process::id()));
        drop(std::fs::remove_dir_all(&path));
        Self(Root { path })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0.path));
    }
}

fn record(id: &str) -> Record {
    let creator =
        ProcessIdentity::for_pid(i32::try_from(std::process::id()).expect("pid")).expect("self");
    Record {
        oci_version: "1.2.1".into(),
        id: id.into(),
        bundle: "/b".into(),
        rootfs: "/b/rootfs".into(),
        created: "now".into(),
        annotations: BTreeMap::new(),
        init: Some(creator),
        creator,
        boot_id: None,
        cgroup: String::new(),
        scope: false,
        groups: shoal_runtime::cgroup::detect::layout(""),
        filtered: false,
        own_pid_namespace: true,
        resctrl: None,
        poststart: Vec::new(),
        poststop: Vec::new(),
    }
}

#[test]
fn ids_must_be_names_and_not_paths() {
    for good in ["a", "web.1", "_x", "+", "-a", &"x".repeat(ID_BYTES_MAX)] {
        check_id(good).expect(good);
    }
    for bad in [
        "",
        ".",
        "..",
        ".a",
        "a/b",
        "a b",
        "ä",
        "a\n",
        &"x".repeat(ID_BYTES_MAX + 1),
    ] {
        assert!(check_id(bad).is_err(), "{bad:?}");
    }
}

#[test]
fn an_id_is_reserved_once_and_found_when_it_has_a_record() {
    let scratch = Scratch::new("once");
    let root = &scratch.0;
    assert!(root.ids(false).expect("absent").is_empty());
    assert!(root.ids(true).is_err());
    let state_dir = root.reserve("a").expect("reserved");
    assert!(
        root.reserve("a")
            .is_err_and(|failure| failure.code == FailureCode::AlreadyExists)
    );
    assert!(
        root.find("a")
            .is_err_and(|failure| failure.message == "container \"a\" does not exist")
    );
    state_dir.write(&record("a")).expect("written");
    drop(state_dir);
    let (state_dir, found) = root.find_locked("a").expect("found");
    assert!(found.running_init().is_some());
    assert_eq!(root.ids(true).expect("ids"), ["a"]);
    assert!(
        root.reserve("a")
            .is_err_and(|failure| failure.code == FailureCode::AlreadyExists)
    );
    state_dir.remove().expect("removed");
    assert!(root.find("a").is_err());
}

#[test]
fn a_directory_left_by_a_killed_create_is_reused() {
    let scratch = Scratch::new("remains");
    drop(scratch.0.reserve("a").expect("reserved"));
    let state_dir = scratch.0.reserve("a").expect("taken over");
    state_dir.remove().expect("removed");
}

#[test]
fn a_process_with_another_start_time_or_boot_id_is_not_init() {
    let mut other = record("a");
    other.init = other.init.map(|init| ProcessIdentity {
        start_time: init.start_time + 1,
        ..init
    });
    assert!(other.running_init().is_none());
    let mut elsewhere = record("a");
    elsewhere.boot_id = Some("another boot".into());
    assert!(elsewhere.running_init().is_none());
}
