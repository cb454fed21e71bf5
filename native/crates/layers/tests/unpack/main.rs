//! Tests unpacking layers to a real file system: the resulting trees, and the errors for invalid
//! calls.

#[path = "../common/mod.rs"]
mod common;
mod formats;

use common::{Builder, Fixture, digest, is_root, xattr};
use serde_json::json;
use shoal_layers::unpack;
use shoal_protocol::FailureCode;
use std::fs;
use std::io::Write;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::process::Command;

#[test]
fn every_entry_type_is_unpacked_correctly() {
    if !is_root("every_entry_type_is_unpacked_correctly") {
        return;
    }
    let fixture = Fixture::new();
    let capability = [1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let long = "long/".repeat(40) + "name";
    let tar = Builder::default()
        .header(b"./", b'5', b"", 0o750, 0)
        .directory("bin")
        .file("bin/tool", b"#!/bin/sh\n")
        .header(b"bin/set-id", b'0', b"", 0o4755, 3)
        .content(b"abc")
        .pax(&[
            ("path", b"bin/unicode-\xc3\xa9"),
            ("mtime", b"1234567890.123456789"),
            ("uid", b"4000000000"),
            ("gid", b"12345"),
            ("SCHILY.xattr.security.capability", &capability),
            ("SCHILY.xattr.trusted.overlay.redirect", b"/etc"),
            ("SCHILY.xattr.user.note", b"a=b\nc"),
        ])
        .file("ignored", b"x")
        .header(b"././@LongLink", b'L', b"", 0o644, long.len() + 1)
        .content(format!("{long}\0").as_bytes())
        .file("cut", b"long")
        .link("sbin", "/bin")
        .link("dangling", "../../../../nowhere")
        .hard_link("hard", "./bin/tool")
        .header(b"pipe", b'6', b"", 0o600, 0)
        .file("implied/parent/file", b"")
        .link("lib", "implied/lib64")
        .directory("implied/lib64")
        .file("lib/through-a-link", b"y")
        .file("/rooted", b"z")
        .header(b"old-style-directory/", 0, b"", 0o711, 0)
        .end();
    let world_layer = fixture.unpack(&tar);
    let status = |name: &str| fs::symlink_metadata(world_layer.join(name)).unwrap();
    let text = |name: &str| fs::read_to_string(world_layer.join(name)).unwrap();
    assert_eq!(
        (status("").mode() & 0o7777, status("").mtime()),
        (0o750, 1_000_000_000)
    );
    assert_eq!(
        (
            text("bin/tool").as_str(),
            status("bin/tool").mode() & 0o7777,
            status("bin/tool").nlink()
        ),
        ("#!/bin/sh\n", 0o644, 2)
    );
    assert_eq!(
        (status("bin").mtime(), status("bin/tool").mtime()),
        (1_000_000_000, 1_000_000_000)
    );
    assert_eq!(status("bin/set-id").mode() & 0o7777, 0o4755);
    let odd = status("bin/unicode-é");
    assert_eq!(
        (odd.uid(), odd.gid(), odd.mtime(), odd.mtime_nsec()),
        (4_000_000_000, 12345, 1_234_567_890, 123_456_789)
    );
    let path = world_layer.join("bin/unicode-é");
    assert_eq!(
        xattr(&path, "security.capability").as_deref(),
        Some(&capability[..])
    );
    assert_eq!(
        xattr(&path, "trusted.overlay.redirect"),
        None,
        "no attribute of overlayfs comes from an image"
    );
    assert_eq!(xattr(&path, "user.note").as_deref(), Some(&b"a=b\nc"[..]));
    assert_eq!(text(&long), "long");
    assert_eq!(
        fs::read_link(world_layer.join("sbin")).unwrap(),
        Path::new("/bin")
    );
    assert_eq!(
        fs::read_link(world_layer.join("dangling")).unwrap(),
        Path::new("../../../../nowhere")
    );
    assert_eq!(status("hard").ino(), status("bin/tool").ino());
    assert!(status("pipe").file_type().is_fifo());
    assert_eq!(
        (
            text("implied/parent/file").as_str(),
            status("implied").mode() & 0o7777
        ),
        ("", 0o755)
    );
    assert_eq!(text("implied/lib64/through-a-link"), "y");
    assert_eq!(text("rooted"), "z");
    assert_eq!(status("old-style-directory").mode() & 0o7777, 0o711);
    assert_eq!(fixture.left(), ["one"]);
}

#[test]
fn later_entries_replace_earlier_ones() {
    if !is_root("later_entries_replace_earlier_ones") {
        return;
    }
    let fixture = Fixture::new();
    let tar = Builder::default()
        .file("a", b"1")
        .file("a", b"2")
        .directory("d")
        .file("d/kept", b"k")
        .directory("d")
        .directory("gone/sub")
        .file("gone/sub/file", b"x")
        .file("gone", b"now a file")
        .link("l", "../outside")
        .file("l", b"now a file, and outside is as it was")
        .file("f", b"x")
        .directory("f")
        .file("f/in", b"in")
        .link("x", "d")
        .directory("x")
        .file("x/own", b"not in d")
        .end();
    let layer = fixture.unpack(&tar);
    let text = |name: &str| fs::read_to_string(layer.join(name)).unwrap();
    assert_eq!(
        [
            text("a"),
            text("d/kept"),
            text("gone"),
            text("f/in"),
            text("x/own")
        ],
        ["2", "k", "now a file", "in", "not in d"]
    );
    assert!(!layer.join("d/own").exists());
    assert_eq!(
        fs::read_to_string(fixture.directory.join("outside")).unwrap(),
        "untouched"
    );
}

#[test]
fn whiteouts_hide_lower_layers_in_a_real_overlay() {
    if !is_root("whiteouts_hide_lower_layers_in_a_real_overlay") {
        return;
    }
    let fixture = Fixture::new();
    let lower = Builder::default()
        .file("gone", b"")
        .file("kept", b"")
        .file("emptied/a", b"")
        .file("emptied/b", b"")
        .file("replaced/old", b"")
        .file("anew/old", b"")
        .file("after/old", b"")
        .file("same", b"lower")
        .end();
    let upper = Builder::default()
        .file(".wh.gone", b"")
        .file("emptied/.wh..wh..opq", b"")
        .file("emptied/c", b"")
        // Add a whiteout followed by a directory of the same name, and the reverse.
        .file(".wh.anew", b"")
        .directory("anew")
        .file("anew/new", b"")
        .directory("after")
        .file("after/new", b"")
        .file(".wh.after", b"")
        .file("same", b"upper")
        .file(".wh.same", b"")
        .file(".wh..wh.plnk/1.2", b"")
        .file(".wh..wh.aufs", b"")
        .end();
    fixture.unpack_as("lower", &lower, None).unwrap();
    let result = fixture.unpack_as("upper", &upper, None).unwrap();
    assert_eq!(
        result,
        json!({"digest": digest(&upper), "diffId": digest(&upper), "bytes": upper.len(), "files": 13, "fileBytes": 5})
    );
    let gone = fs::symlink_metadata(fixture.layer("upper").join("gone")).unwrap();
    assert!(gone.file_type().is_char_device() && gone.rdev() == 0);
    assert_eq!(
        xattr(
            &fixture.layer("upper").join("emptied"),
            "trusted.overlay.opaque"
        )
        .as_deref(),
        Some(&b"y"[..])
    );

    let merged = fixture.directory.join("merged");
    fs::create_dir(&merged).unwrap();
    let options = format!(
        "lowerdir={}:{}",
        fixture.layer("upper").display(),
        fixture.layer("lower").display()
    );
    let mounted = Command::new("mount")
        .args(["-t", "overlay", "overlay", "-o", &options])
        .arg(&merged)
        .output()
        .unwrap();
    assert!(mounted.status.success(), "{mounted:?}");
    let names = |name: &str| {
        let mut names: Vec<_> = fs::read_dir(merged.join(name))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names.join(" ")
    };
    let seen = (
        names(""),
        names("emptied"),
        names("anew"),
        names("after"),
        fs::read_to_string(merged.join("same")).unwrap(),
    );
    assert!(
        Command::new("umount")
            .arg(&merged)
            .status()
            .unwrap()
            .success()
    );
    let expected = (
        "after anew emptied kept replaced same",
        "c",
        "new",
        "new",
        "upper",
    );
    assert_eq!(
        (
            seen.0.as_str(),
            seen.1.as_str(),
            seen.2.as_str(),
            seen.3.as_str(),
            seen.4.as_str()
        ),
        expected
    );
}

#[test]
fn invalid_calls_return_descriptive_errors() {
    let fixture = Fixture::new();
    let tar = Builder::default().file("a", b"1").end();
    let other = digest(b"other");
    let failure = fixture.unpack_as("one", &tar, Some(&other)).unwrap_err();
    assert_eq!(failure.code, FailureCode::Invalid);
    assert!(
        failure.message.contains(&digest(&tar)) && failure.message.contains(&other),
        "{failure}"
    );
    assert_eq!(fixture.left(), Vec::<String>::new());
    assert_eq!(
        fixture
            .unpack_as("one", &tar, Some("sha256:ABC"))
            .unwrap_err()
            .code,
        FailureCode::Invalid
    );
    // An archive without end blocks is accepted if its digest matches.
    let allow_missing_trailer = Builder::default().file("a", b"1").bytes;
    fixture
        .unpack_as(
            "open",
            &allow_missing_trailer,
            Some(&digest(&allow_missing_trailer)),
        )
        .unwrap();

    fixture.unpack_as("one", &tar, None).unwrap();
    assert_eq!(
        fixture.unpack_as("one", &tar, None).unwrap_err().code,
        FailureCode::AlreadyExists
    );
    assert_eq!(
        fs::read_to_string(fixture.layer("one").join("a")).unwrap(),
        "1",
        "the existing device is kept"
    );
    let body = |archive: &Path, destination: &Path| json!({"archive": archive, "diffId": null, "destination": destination});
    assert_eq!(
        unpack(&body(
            Path::new("/nonexistent/archive"),
            &fixture.layer("two")
        ))
        .unwrap_err()
        .code,
        FailureCode::NotFound
    );
    assert_eq!(
        unpack(&body(&fixture.directory, &fixture.layer("two")))
            .unwrap_err()
            .code,
        FailureCode::Invalid
    );
    assert_eq!(
        unpack(&body(
            &fixture.directory.join("archive"),
            Path::new("relative")
        ))
        .unwrap_err()
        .code,
        FailureCode::Invalid
    );
    assert_eq!(unpack(&json!({})).unwrap_err().code, FailureCode::Invalid);

    // The next core removes the leftovers of a killed one.
    let stale = fixture.directory.join("layers/two.unpacking-1-0");
    fs::create_dir_all(stale.join("etc")).unwrap();
    fs::write(stale.join("etc/x"), "").unwrap();
    fixture.unpack_as("two", &tar, None).unwrap();
    assert!(!stale.exists());
}

#[test]
fn device_nodes_are_created_only_on_request() {
    if !is_root("device_nodes_are_created_only_on_request") {
        return;
    }
    let fixture = Fixture::new();
    let archive = fixture.directory.join("archive");
    let mut node = Builder::default()
        .header(b"null", b'3', b"", 0o666, 0)
        .bytes;
    node[329..336].copy_from_slice(b"0000001");
    node[337..344].copy_from_slice(b"0000003");
    let mut tar = common::checked(node[..512].try_into().unwrap()).to_vec();
    tar.extend(Builder::default().file("after", b"x").end());
    fs::write(&archive, &tar).unwrap();
    let call = |devices: &str| {
        let destination = fixture.layer(devices);
        unpack(
            &json!({"archive": archive, "diffId": null, "destination": destination, "devices": devices}),
        )
    };
    let failure = call("refuse").unwrap_err();
    assert!(
        failure.message.contains("\"null\" is a device node"),
        "{failure}"
    );
    call("skip").unwrap();
    assert!(!fixture.layer("skip").join("null").exists());
    assert!(fixture.layer("skip").join("after").exists());
    call("make").unwrap();
    let created = fs::metadata(fixture.layer("make").join("null")).unwrap();
    assert!(created.file_type().is_char_device());
    assert_eq!(
        (created.rdev(), created.mode() & 0o7777),
        (libc::makedev(1, 3), 0o666)
    );
    assert_eq!(call("some").unwrap_err().code, FailureCode::Invalid);
}

#[test]
fn the_digest_of_the_archive_itself_is_checked() {
    let fixture = Fixture::new();
    let tar = Builder::default().file("a", b"1").end();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&tar).unwrap();
    let archive = encoder.finish().unwrap();
    let path = fixture.directory.join("archive");
    fs::write(&path, &archive).unwrap();
    let call = |wanted: &str| {
        unpack(
            &json!({"archive": path, "digest": wanted, "diffId": digest(&tar), "destination": fixture.layer("one")}),
        )
    };
    let failure = call(&digest(&tar)).unwrap_err();
    assert!(
        failure.message.contains("the archive has digest"),
        "{failure}"
    );
    assert_eq!(fixture.left(), Vec::<String>::new());
    assert_eq!(call("sha256:1").unwrap_err().code, FailureCode::Invalid);
    let result = call(&digest(&archive)).unwrap();
    assert_eq!(result["digest"], digest(&archive));
}

#[test]
fn a_known_digest_stands_only_for_an_uncompressed_tar() {
    let fixture = Fixture::new();
    let tar = Builder::default().file("a", b"1").end();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&tar).unwrap();
    let zipped = encoder.finish().unwrap();
    let path = fixture.directory.join("archive");
    let call = |archive: &[u8], diff_id: &str, name: &str| {
        fs::write(&path, archive).unwrap();
        let (known, destination) = (digest(archive), fixture.layer(name));
        unpack(
            &json!({"archive": path, "knownDigest": known, "diffId": diff_id, "destination": destination}),
        )
    };
    for archive in [&tar, &zipped] {
        let failure = call(archive, &digest(&zipped), "wrong").unwrap_err();
        assert!(failure.message.contains("the tar has digest"), "{failure}");
    }
    for (archive, name) in [(&tar, "plain"), (&zipped, "zipped")] {
        let result = call(archive, &digest(&tar), name).unwrap();
        assert_eq!(result["diffId"], digest(&tar));
        assert_eq!(result["digest"], digest(archive));
    }
}
