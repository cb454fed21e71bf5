//! Fuzzes the parsing, validation and serialization of config.json and process.json.

use crate::assert_one_line;
use shoal_protocol::oci::{Process, Spec, parse};
use shoal_runtime::plan::{self, Input, Plan, RootSource};
use shoal_runtime::{cgroup, id};
use std::path::PathBuf;

/// Checks that a configuration either yields a plan or a one-line error, and that it survives a
/// JSON round trip.
pub fn config_json(bytes: &[u8]) {
    let spec: Spec = match parse("config.json", bytes) {
        Ok(spec) => spec,
        Err(failure) => return assert_one_line(&failure),
    };
    let written = serde_json::to_vec(&spec).expect("a configuration is plain data");
    let reparsed: Spec = parse("config.json", &written).expect("serialized output can be parsed");
    assert_eq!(spec, reparsed);
    for error in [
        cgroup::check(&spec.linux.resources).err(),
        id::check(&spec.hostname).err(),
        spec.linux
            .seccomp
            .as_ref()
            .and_then(|profile| shoal_seccomp::compile(profile).err()),
    ] {
        error.iter().for_each(assert_one_line);
    }
    let input = Input {
        container_id: "fuzz".to_owned(),
        cgroup: "/fuzz".to_owned(),
        spec,
        root: RootSource::Directory(PathBuf::from("/no/such/root")),
    };
    if let Err(failure) = Plan::new(input) {
        assert_one_line(&failure);
    }
}

/// Checks that the process.json of `exec -p` is either accepted or rejected with a one-line error.
pub fn process_json(bytes: &[u8]) {
    match parse::<Process>("process.json", bytes) {
        Ok(process) => {
            if let Err(failure) = plan::check_process(&process) {
                assert_one_line(&failure);
            }
        }
        Err(failure) => assert_one_line(&failure),
    }
}
