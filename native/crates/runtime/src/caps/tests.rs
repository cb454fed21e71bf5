use super::*;
use shoal_seccomp::docker::DOCKER_DEFAULT_CAPABILITIES;

#[test]
fn masks_converts_the_14_docker_default_capabilities() {
    let read = masks(&Capabilities {
        bounding: DOCKER_DEFAULT_CAPABILITIES.map(str::to_owned).to_vec(),
        ..Capabilities::default()
    });
    assert_eq!(read.bounding, 0xa804_25fb);
}

#[test]
fn masks_ignores_unknown_names_and_unknown_lists_them() {
    let sets = Capabilities {
        permitted: vec!["CAP_NOPE".into(), "cap_kill".into()],
        effective: vec!["CAP_NOPE".into()],
        ..Capabilities::default()
    };
    assert_eq!(masks(&sets).permitted, 1 << 5);
    assert_eq!(masks(&sets).effective, 0);
    assert_eq!(unknown(&sets), ["CAP_NOPE"]);
}

#[test]
fn warnings_list_capabilities_that_cannot_be_granted() {
    let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let sets = Capabilities {
        permitted: named(&["CAP_KILL", "CAP_CHOWN", "CAP_NOPE"]),
        inheritable: named(&["CAP_KILL"]),
        ambient: named(&["CAP_KILL", "CAP_CHOWN"]),
        ..Capabilities::default()
    };
    let lines = warnings(&sets);
    assert_eq!(
        lines[0],
        "ignoring unknown or unavailable capabilities: [CAP_NOPE]"
    );
    assert!(
        lines.len() == 2 && lines[1].starts_with("can't raise ambient capability CAP_CHOWN: "),
        "{lines:?}"
    );
    assert!(warnings(&Capabilities::default()).is_empty());
}
