//! Tests archives written by other tools and in other formats.

use crate::common::{Builder, Fixture, digest, is_root};
use serde_json::json;
use shoal_protocol::FailureCode;
use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::process::Command;

#[test]
fn the_compression_format_is_detected_from_magic_bytes() {
    let fixture = Fixture::new();
    let content: Vec<u8> = (0..3_000_000u32).map(|at| (at / 7 % 251) as u8).collect();
    let tar = Builder::default().file("big", &content).end();
    let gzip = |bytes: &[u8]| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let zstd = |bytes: &[u8]| {
        ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
    };
    let bzip2 = |bytes: &[u8]| {
        let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let xz = |bytes: &[u8]| {
        let options = lzma_rust2::XzOptions::with_preset(0);
        let mut encoder = lzma_rust2::XzWriter::new(Vec::new(), options).unwrap();
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let skippable = [&[0x5a, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3][..]].concat();
    let (front, back) = tar.split_at(1_000_001);
    for (name, archive) in [
        ("plain", tar.clone()),
        ("gzip", gzip(&tar)),
        ("gzip of two members", [gzip(front), gzip(back)].concat()),
        ("bzip2 of two streams", [bzip2(front), bzip2(back)].concat()),
        ("xz of two streams", [xz(front), xz(back)].concat()),
        ("zstd", zstd(&tar)),
        (
            "zstd of two frames and two to skip",
            [&skippable[..], &zstd(front), &skippable, &zstd(back)].concat(),
        ),
    ] {
        let result = fixture
            .unpack_as(name, &archive, Some(&digest(&tar)))
            .unwrap();
        assert_eq!(
            result,
            json!({"digest": digest(&archive), "diffId": digest(&tar), "bytes": tar.len(), "files": 1, "fileBytes": content.len()}),
            "{name}"
        );
        assert!(
            fs::read(fixture.layer(name).join("big")).unwrap() == content,
            "{name}"
        );
    }
    let created = fixture.left().len();
    let half = |archive: Vec<u8>| archive[..archive.len() / 2].to_vec();
    for (name, archive, words) in [
        ("cut gzip", gzip(&tar)[..5000].to_vec(), "truncated"),
        ("cut zstd", zstd(&tar)[..5000].to_vec(), "damaged"),
        ("cut zstd header", zstd(&tar)[..5].to_vec(), "damaged"),
        (
            "cut second frame",
            [&zstd(&tar)[..], &[0x28, 0xb5]].concat(),
            "truncated",
        ),
        ("cut xz", half(xz(&tar)), "truncated"),
        ("no xz", b"\xfd7zXZ\0no stream at all".to_vec(), "damaged"),
        ("cut bzip2", half(bzip2(&tar)), "truncated"),
        ("no bzip2", b"BZh9 no stream at all".to_vec(), "damaged"),
        ("lz4", b"\x04\x22\x4d\x18rest".to_vec(), "lz4"),
        ("empty", Vec::new(), "empty"),
        (
            "text",
            b"this is no archive at all ".repeat(100),
            "not a tar archive",
        ),
        (
            "flipped bit in gzip",
            {
                let mut bytes = gzip(&tar);
                let at = bytes.len() - 6;
                bytes[at] ^= 1;
                bytes
            },
            "damaged",
        ),
    ] {
        let failure = fixture.unpack_as("failed", &archive, None).unwrap_err();
        assert_eq!(failure.code, FailureCode::Invalid, "{name}: {failure}");
        assert!(failure.message.contains(words), "{name}: {failure}");
        assert_eq!(fixture.left().len(), created, "{name} left something");
    }
}

#[test]
fn gnu_tar_archives_are_read() {
    if !is_root("gnu_tar_archives_are_read") {
        return;
    }
    let fixture = Fixture::new();
    let source = fixture.directory.join("source");
    let long = "very-long-directory-name/".repeat(12);
    fs::create_dir_all(source.join(&long)).unwrap();
    fs::write(source.join(&long).join("file"), "deep").unwrap();
    fs::write(source.join("plain"), vec![7; 100_000]).unwrap();
    fs::hard_link(source.join("plain"), source.join("second")).unwrap();
    std::os::unix::fs::symlink(format!("/{long}"), source.join("link")).unwrap();
    fs::set_permissions(source.join("plain"), fs::Permissions::from_mode(0o4711)).unwrap();
    fs::write(source.join(OsStr::from_bytes(b"not-utf8-\xff")), "odd").unwrap();
    std::os::unix::fs::chown(source.join("plain"), Some(3_000_000), Some(5)).unwrap();
    for format in ["gnu", "pax"] {
        let archive = fixture.directory.join("gnu.tar");
        let created = Command::new("tar")
            .args(["--format", format, "-cf"])
            .arg(&archive)
            .arg("-C")
            .arg(&source)
            .arg(".")
            .output()
            .unwrap();
        assert!(created.status.success(), "{created:?}");
        fixture
            .unpack_as(format, &fs::read(&archive).unwrap(), None)
            .unwrap();
        let same = Command::new("diff")
            .arg("-r")
            .arg("--no-dereference")
            .arg(&source)
            .arg(fixture.layer(format))
            .output()
            .unwrap();
        assert!(
            same.status.success(),
            "{format}: {}",
            String::from_utf8_lossy(&same.stdout)
        );
        for name in ["plain", "second", "link", "", &long] {
            let (from, to) = (
                fs::symlink_metadata(source.join(name)).unwrap(),
                fs::symlink_metadata(fixture.layer(format).join(name)).unwrap(),
            );
            assert_eq!(
                (
                    from.mode(),
                    from.uid(),
                    from.gid(),
                    from.mtime(),
                    from.nlink()
                ),
                (to.mode(), to.uid(), to.gid(), to.mtime(), to.nlink()),
                "{format} {name}"
            );
        }
    }
}

#[test]
fn sparse_files_keep_their_holes_in_every_format() {
    let fixture = Fixture::new();
    let source = fixture.directory.join("source");
    fs::create_dir(&source).unwrap();
    let file = fs::File::create(source.join("holes")).unwrap();
    file.set_len(9 << 20).unwrap();
    // Use more segments than fit in GNU tar's header and first extension block.
    for part in 0..60u64 {
        file.write_all_at(&[part as u8 + 1; 4096], part * 128 * 1024)
            .unwrap();
    }
    file.write_all_at(b"last", (9 << 20) - 4).unwrap();
    fs::File::create(source.join("all-hole"))
        .unwrap()
        .set_len(1 << 20)
        .unwrap();
    for (at, format) in [
        "--format=gnu",
        "--format=pax --sparse-version=0.0",
        "--format=pax --sparse-version=0.1",
        "--format=pax --sparse-version=1.0",
    ]
    .into_iter()
    .enumerate()
    {
        let archive = fixture.directory.join("sparse.tar");
        let created = Command::new("tar")
            .args(format.split(' '))
            .arg("--sparse")
            .arg("-cf")
            .arg(&archive)
            .arg("-C")
            .arg(&source)
            .arg(".")
            .output()
            .unwrap();
        assert!(created.status.success(), "{created:?}");
        let bytes = fs::read(&archive).unwrap();
        assert!(bytes.len() < 1 << 20, "tar kept the holes out of {format}");
        let name = at.to_string();
        fixture
            .unpack_as(&name, &bytes, None)
            .unwrap_or_else(|failure| panic!("{format}: {failure}"));
        for file in ["holes", "all-hole"] {
            let unpacked = fixture.layer(&name).join(file);
            assert!(
                fs::read(source.join(file)).unwrap() == fs::read(&unpacked).unwrap(),
                "{format}: {file}"
            );
            assert!(
                fs::metadata(&unpacked).unwrap().blocks() * 512 < 2 << 20,
                "{format}: {file} has no holes"
            );
        }
    }
}
