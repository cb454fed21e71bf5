//! Fuzzes the parsing of /etc/passwd, /etc/group and the user of an exec.

use crate::{assert_one_line, parts};
use shoal_runtime::user::{self, ID_MAX};

/// Checks that a resolved UID is either the requested number or comes from a passwd line with
/// exactly the requested name.
pub fn passwd(bytes: &[u8]) {
    let [text, passwd, group] = parts(bytes);
    let Ok(text) = std::str::from_utf8(text) else {
        return;
    };
    let found = match user::find(passwd, group, text) {
        Ok(found) => found,
        Err(failure) => return assert_one_line(&failure),
    };
    assert!(found.uid <= ID_MAX && found.gid <= ID_MAX);
    assert!(found.home.starts_with('/'));
    let (name, _) = text.split_once(':').unwrap_or((text, ""));
    let name = if name.is_empty() { "0" } else { name };
    let matches_name =
        |line: &&[u8]| line.starts_with(name.as_bytes()) && line.get(name.len()) == Some(&b':');
    let is_in_passwd = passwd
        .split(|byte| *byte == b'\n')
        .filter(matches_name)
        .filter_map(|line| {
            std::str::from_utf8(line.split(|byte| *byte == b':').nth(2)?)
                .ok()?
                .parse()
                .ok()
        })
        .any(|uid: u32| uid == found.uid);
    assert!(
        is_in_passwd || name.parse() == Ok(found.uid),
        "{name:?} resolved to the unexpected UID {}",
        found.uid
    );
    for gid in &found.additional_gids {
        assert!(*gid <= ID_MAX && !text.contains(':'));
    }
}

/// Checks that only plain decimal IDs are accepted (CVE-2026-30892: crun parsed other input as 0,
/// which is root).
pub fn exec_user(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    let parse_decimal = |part: &str| {
        let digits = part.bytes().all(|byte| byte.is_ascii_digit());
        let value = part.trim_start_matches('0');
        (digits && !part.is_empty() && value.len() <= 10)
            .then(|| {
                value
                    .bytes()
                    .fold(0u64, |sum, digit| sum * 10 + u64::from(digit - b'0'))
            })
            .filter(|value| *value < 0xffff_ffff)
    };
    let expected = match text.split(':').collect::<Vec<_>>()[..] {
        [uid] => parse_decimal(uid).map(|uid| (uid, None)),
        [uid, gid] => parse_decimal(uid)
            .zip(parse_decimal(gid))
            .map(|(uid, gid)| (uid, Some(gid))),
        _ => None,
    };
    match user::ids(text) {
        Ok((uid, gid)) => assert_eq!(Some((uid.into(), gid.map(u64::from))), expected),
        Err(failure) => {
            assert_eq!(expected, None, "{failure}");
            assert_one_line(&failure);
        }
    }
}
