//! Fuzz targets: one function per parser, which checks the properties that must hold for any input.
//!
//! native/fuzz wraps them as libFuzzer programs (see script/fuzz). `cargo test` in this crate
//! replays their corpus.

mod compression;
mod config;
mod frames;
mod identity;
mod logs;
mod paths;
mod seccomp;
mod tar;

use shoal_protocol::Failure;

/// A fuzz target. It panics if a property is violated.
pub type Target = fn(&[u8]);

/// All targets by name. The name is also the target's directory in native/fuzz/corpus.
pub const TARGETS: [(&str, Target); 11] = [
    ("config_json", config::config_json),
    ("process_json", config::process_json),
    ("frames", frames::frames),
    ("seccomp_json", seccomp::seccomp_json),
    ("seccomp_rules", seccomp::seccomp_rules),
    ("tar_headers", tar::tar_headers),
    ("compression", compression::compression),
    ("passwd", identity::passwd),
    ("exec_user", identity::exec_user),
    ("options_and_paths", paths::options_and_paths),
    ("log_framing", logs::log_framing),
];

/// The maximum length of an error message, which may quote the rejected input.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// Asserts that an error is a single line that names the operation and the cause.
fn assert_one_line(failure: &Failure) {
    let text = failure.to_string();
    assert_eq!(text.lines().count(), 1, "{text:?}");
    assert!(
        !failure.operation.is_empty() && !failure.message.is_empty(),
        "{text:?}"
    );
    assert!(
        text.len() <= ERROR_BYTES_MAX,
        "the error is too long: {} bytes",
        text.len()
    );
}

/// Splits an input at 0xff, a byte that never occurs in UTF-8.
fn parts<const COUNT: usize>(bytes: &[u8]) -> [&[u8]; COUNT] {
    let mut split = bytes.splitn(COUNT, |byte| *byte == 0xff);
    std::array::from_fn(|_| split.next().unwrap_or_default())
}
