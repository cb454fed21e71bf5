use super::*;

/// A deletion stopped at each of its steps: what a later start may remove.
#[test]
fn remains_never_names_a_directory_that_has_been_given_free() {
    let dir = std::env::temp_dir().join(format!("shoal-store-{}", std::process::id()));
    let journal = dir.join(format!("{}7-a", records::DELETING));
    let root = dir.join("root");
    fs::create_dir_all(&journal).expect("dir");
    fs::create_dir_all(&root).expect("dir");
    let create = serde_json::json!({"containerId": "a", "spec": {}, "rootfs": {"layers": [], "directory": root}, "log": null});
    fs::write(journal.join(records::CREATE_FILE), create.to_string()).expect("journal");
    let trash = dir.join("root.deleted-7");
    // Died before the root was moved away.
    assert_eq!(
        remains(&journal),
        [root.clone(), trash.clone(), journal.clone()]
    );
    // Died after it was moved; somebody may have made a new one since.
    fs::rename(&root, &trash).expect("moved");
    fs::create_dir(&root).expect("a new one");
    assert_eq!(remains(&journal), [trash.clone(), journal.clone()]);
    // Died after the trash was removed.
    fs::rename(
        journal.join(records::CREATE_FILE),
        journal.join(records::RETIRED_FILE),
    )
    .expect("marked");
    fs::remove_dir_all(&trash).expect("removed");
    assert_eq!(remains(&journal), [trash, journal.clone()]);
    fs::remove_dir_all(&dir).expect("clean");
}

#[test]
fn open_refuses_a_second_holder() {
    let dir = std::env::temp_dir().join(format!("shoal-store-lock-{}", std::process::id()));
    let first = Store::open(&dir).expect("first");
    assert!(Store::open(&dir).is_err());
    drop(first);
    assert!(Store::open(&dir).is_ok());
    fs::remove_dir_all(&dir).expect("clean");
}
