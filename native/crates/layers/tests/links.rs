//! Tests that the metadata of a symlink in an archive is never applied to its target outside the
//! layer.

mod common;

use common::{Builder, Fixture, is_root};
use std::fs;
use std::os::unix::fs::MetadataExt;

#[test]
fn symlinks_in_an_archive_are_never_followed() {
    if !is_root("symlinks_in_an_archive_are_never_followed") {
        return;
    }
    let fixture = Fixture::new();
    let outside = fixture.directory.join("outside");
    let target = outside.to_str().unwrap();
    let snapshot = || {
        let found = fs::metadata(&outside).unwrap();
        let owner = (found.uid(), found.gid());
        (owner, found.mode(), found.nlink(), found.mtime())
    };
    let before = snapshot();
    let owned: [(&str, &[u8]); 3] = [
        ("uid", b"4242"),
        ("gid", b"4243"),
        ("mtime", b"1234567890.5"),
    ];
    let archive = Builder::default()
        .pax(&owned)
        .header(b"link", b'2', target.as_bytes(), 0o4711, 0)
        .pax(&owned)
        .hard_link("hard", "link")
        .end();
    let layer = fixture.unpack(&archive);
    for name in ["link", "hard"] {
        let found = fs::symlink_metadata(layer.join(name)).unwrap();
        assert!(found.file_type().is_symlink(), "{name}");
        assert_eq!((found.uid(), found.gid()), (4242, 4243), "{name}");
        assert_eq!(found.mtime(), 1_234_567_890, "{name}");
    }
    assert_eq!(snapshot(), before);
    assert_eq!(fs::read_to_string(&outside).unwrap(), "untouched");
}
