use super::*;

fn mapping(container_id: u32, host_id: u32, size: u32) -> IdMapping {
    IdMapping {
        container_id,
        host_id,
        size,
    }
}

#[test]
fn read_accepts_lists_and_container_relative_ids() {
    let own = [mapping(0, 100_000, 10), mapping(10, 200_000, 10)];
    let (uids, gids) =
        read("uids=0-1000-10#10-2000-5;gids=@0-12-3", (&own, &own)).expect("mappings");
    assert_eq!(uids, [mapping(0, 1000, 10), mapping(10, 2000, 5)]);
    assert_eq!(gids, [mapping(0, 200_002, 3)]);
}

#[test]
fn read_rejects_invalid_mappings() {
    let own = [mapping(0, 100_000, 10)];
    for bad in [
        "",
        "uids=0-0-1",
        "uids=0-0-0;gids=0-0-1",
        "uids=0-0;gids=0-0-1",
        "uids=0-0-1-2;gids=0-0-1",
        "uids=a-0-1;gids=0-0-1",
        "uids=4294967295-0-2;gids=0-0-1",
        "uids=@0-9-2;gids=0-0-1",
        "pids=0-0-1;gids=0-0-1",
        "uids",
    ] {
        assert!(read(bad, (&own, &own)).is_err(), "{bad:?}");
    }
    let long = format!("uids={};gids=0-0-1", ["0-0-1"; 341].join("#"));
    assert!(read(&long, (&own, &own)).is_err());
}
