use super::*;

/// Interrupts a deletion after each step, and checks which paths recovery may remove.
#[test]
fn remains_never_lists_a_released_directory() {
    let dir = std::env::temp_dir().join(format!("shoal-store-{}", std::process::id()));
    let journal = dir.join(format!("{}7-a", records::DELETING));
    let root = dir.join("root");
    fs::create_dir_all(&journal).expect("dir");
    fs::create_dir_all(&root).expect("dir");
    let create = serde_json::json!({"containerId": "a", "spec": {}, "rootfs": {"layers": [], "directory": root}, "log": null});
    fs::write(journal.join(records::CREATE_FILE), create.to_string()).expect("journal");
    let trash = dir.join("root.deleted-7");
    // The core died before the root was renamed.
    assert_eq!(
        leftover_paths(&journal),
        [root.clone(), trash.clone(), journal.clone()]
    );
    // The core died after the rename, and a new container may have reused the path.
    fs::rename(&root, &trash).expect("moved");
    fs::create_dir(&root).expect("a new one");
    assert_eq!(leftover_paths(&journal), [trash.clone(), journal.clone()]);
    // The core died after the renamed root was removed.
    fs::rename(
        journal.join(records::CREATE_FILE),
        journal.join(records::RETIRED_FILE),
    )
    .expect("marked");
    fs::remove_dir_all(&trash).expect("removed");
    assert_eq!(leftover_paths(&journal), [trash, journal.clone()]);
    fs::remove_dir_all(&dir).expect("clean");
}

#[test]
fn open_fails_while_another_store_holds_the_lock() {
    let dir = std::env::temp_dir().join(format!("shoal-store-lock-{}", std::process::id()));
    let first = Store::open(&dir).expect("first");
    assert!(Store::open(&dir).is_err());
    drop(first);
    assert!(Store::open(&dir).is_ok());
    fs::remove_dir_all(&dir).expect("clean");
}
