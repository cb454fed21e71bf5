use super::*;
use crate::{args, command_table};

fn read(line: &str) -> Result<Process, CliError> {
    let spec: Spec = Spec::parse(
            br#"{"ociVersion":"1.2.0","process":{"args":["init"],"env":["A=1"],"cwd":"/","terminal":true,"user":{"uid":5,"gid":6}}}"#,
        )?;
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let flags = command_table::find("exec").expect("exec").flags;
    let root = || exec::open_root(i32::try_from(std::process::id()).expect("a pid"));
    from_flags(&args::parse(flags, &words, true)?, &spec, root)
}

#[test]
fn from_flags_applies_overrides() {
    let got = read("-e B=2 --user 7 --cap CAP_KILL -g 8 -g 9 --cwd /x --no-new-privs id ls -l")
        .expect("flags");
    assert_eq!(got.args, ["ls", "-l"]);
    assert_eq!(got.env, ["A=1", "B=2"]);
    assert_eq!((got.user.uid, got.user.gid), (7, 6));
    assert_eq!(got.user.additional_gids, [8, 9]);
    assert!(!got.terminal && got.no_new_privileges);
    assert_eq!(got.cwd, "/x");
    assert_eq!(got.capabilities.bounding, ["CAP_KILL"]);
    assert!(got.capabilities.ambient.is_empty());
    assert_eq!(read("--user 7:8 id ls").expect("flags").user.gid, 8);
    let root = read("--user root id ls").expect("the test's own root has one");
    assert_eq!((root.user.uid, root.user.gid), (0, 0));
}

#[test]
fn from_flags_rejects_unknown_users() {
    for line in [
        "--user nobody-at-all id ls",
        "--user 7: id ls",
        "--user :7 id ls",
        "--user -1 id ls",
        "--user 4294967295 id ls",
        "-g x id ls",
        "-g 7:8 id ls",
        "-g 4294967295 id ls",
        "id",
    ] {
        assert!(read(line).is_err(), "{line}");
    }
}
