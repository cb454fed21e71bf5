use super::super::files::tests::Recording;
use super::*;

#[test]
fn is_frozen_ignores_frozen_ancestors() {
    for (held, want) in [
        (vec![("freezer.self_freezing", "1\n")], true),
        (
            vec![
                ("freezer.self_freezing", "0\n"),
                ("freezer.state", "FROZEN\n"),
            ],
            false,
        ),
        (vec![("freezer.state", "FREEZING\n")], true),
        (vec![("freezer.state", "THAWED\n")], false),
        (vec![], false),
    ] {
        let recording = Recording {
            contents: held.clone(),
            ..Recording::default()
        };
        assert_eq!(
            is_frozen_v1(&recording, Path::new("/c/f/a")),
            want,
            "{held:?}"
        );
    }
}

#[test]
fn freeze_rejects_an_unexpected_freezer_state() {
    let recording = Recording {
        contents: vec![("freezer.state", "THAWED\n")],
        ..Recording::default()
    };
    assert!(freeze_v1(&recording, Path::new("/c/f/a")).is_err());
    assert_eq!(recording.lines(), ["/c/f/a/freezer.state=FROZEN"]);
}
