use super::*;
use std::os::unix::fs::symlink;
use std::path::Path;

#[test]
fn find_home_uses_the_first_valid_line() {
    let text = b"# x\nroot:x:0:0:root:/root:/bin/sh\nshort:x:7\nbad:x:7:7::rel:\na:x:7:7::/home/a:/bin/sh\nb:x:7:7::/b:\n";
    assert_eq!(find_home(text, 0), "/root");
    assert_eq!(find_home(text, 7), "/home/a");
    assert_eq!(find_home(text, 8), "/");
    assert_eq!(find_home(b"", 0), "/");
}

const PASSWD: &[u8] = b"# c\nroot:x:0:0:root:/root:/bin/sh\nbroken:x:1\nempty:x::5::/:\nminus:x:-1:0::/:\nweb:x:33:34:W:/srv/web:/bin/sh\nweb:x:0:0::/:\n1001:x:7:8::relative:\n:x:0:0::/:\nbig:x:4294967295:0::/:\nb\xffd:x:9:9::/\xff:\n";
const GROUP: &[u8] = b"root:x:0:\nwww:x:34:web\nstaff:x:50:a,web,b\nadm:x:51:webb\nbad:x:x:web\n";

fn found(text: &str) -> (u32, u32, Vec<u32>, String) {
    let user = find(PASSWD, GROUP, text).expect(text);
    (user.uid, user.gid, user.additional_gids, user.home)
}

#[test]
fn find_resolves_names_and_numbers_with_their_groups() {
    let home = |home: &str| home.to_owned();
    assert_eq!(found(""), (0, 0, vec![], home("/root")));
    assert_eq!(found("web"), (33, 34, vec![34, 50], home("/srv/web")));
    assert_eq!(found("33"), (33, 34, vec![34, 50], home("/srv/web")));
    assert_eq!(found("web:staff"), (33, 50, vec![], home("/srv/web")));
    assert_eq!(found("web:7777"), (33, 7777, vec![], home("/srv/web")));
    assert_eq!(found("12345"), (12345, 0, vec![], home("/")));
    assert_eq!(found("12345:50"), (12345, 50, vec![], home("/")));
    // A numeric value matches a user name first.
    assert_eq!(found("1001"), (7, 8, vec![], home("/")));
    assert_eq!(found(":staff"), (0, 50, vec![], home("/root")));
}

#[test]
fn find_rejects_unknown_users_and_never_falls_back_to_root() {
    for text in [
        "nobody",
        "web:",
        "web:nogroup",
        "web:a:b",
        "-1",
        "+0",
        " 0",
        "0 ",
        "0x0",
        "4294967295",
        "4294967296",
        "99999999999999999999",
        "broken",
        "empty",
        "minus",
        "big",
        "0:-1",
        "web:bad",
        "web\n",
        "web\0",
    ] {
        let told = find(PASSWD, GROUP, text).expect_err(text).to_string();
        assert!(told.starts_with("reading the user: \""), "{told}");
        assert_eq!(told.lines().count(), 1);
    }
}

#[test]
fn ids_accepts_only_decimal_numbers() {
    assert_eq!(ids("0").expect("root"), (0, None));
    assert_eq!(ids("1000:1001").expect("both"), (1000, Some(1001)));
    assert_eq!(ids("4294967294").expect("the highest"), (ID_MAX, None));
    for text in [
        "",
        ":",
        "0:",
        ":0",
        "root",
        "1:2:3",
        "-1",
        "4294967295",
        "1 ",
        "0x1",
        "١",
    ] {
        ids(text).expect_err(text);
    }
}

#[test]
fn look_up_stays_inside_the_root() {
    let root = std::env::temp_dir().join(format!("shoal-user-{}", std::process::id()));
    let etc = root.join("etc");
    std::fs::create_dir_all(&etc).expect("directories");
    let open = |path: &Path| {
        file::open(
            path.to_str().expect("text"),
            libc::O_PATH | libc::O_DIRECTORY,
        )
        .expect("root")
    };
    let look = |text: &str| look_up(open(&root).as_fd(), text);
    // Without the files, only numeric IDs resolve.
    let missing = (look("7").map(|user| user.uid), look("root").is_err());
    // The host's file cannot be reached through an absolute symlink or through `..`.
    symlink("/etc/passwd", etc.join("passwd")).expect("a link");
    symlink("../../../../../../../../etc/group", etc.join("group")).expect("a link");
    let links = (look("root").is_err(), look("0:root").is_err());
    for name in ["passwd", "group"] {
        std::fs::remove_file(etc.join(name)).expect("remove");
    }
    let fifo = std::ffi::CString::new(etc.join("passwd").to_str().expect("text")).expect("no NUL");
    // SAFETY: the path is NUL-terminated.
    assert_eq!(unsafe { libc::mkfifo(fifo.as_ptr(), 0o600) }, 0);
    let pipe = look("7");
    std::fs::remove_dir_all(&root).expect("cleaning up");
    assert_eq!(missing, (Ok(7), true));
    assert_eq!(links, (true, true));
    assert!(pipe.is_err(), "{pipe:?}");
}
