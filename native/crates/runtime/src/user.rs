//! Resolves `NAME[:GROUP]` or `UID[:GID]` to a user and its groups. Parsing is strict, and names
//! are looked up in the container's own files through a descriptor.
//!
//! A user that is neither a number nor a name in those files is rejected. An unparsable value never
//! falls back to root (CVE-2026-30892).

use crate::sys::file::{self, IN_ROOT};
use shoal_protocol::{Failure, WithContext};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// The highest valid user or group ID. The next value, -1, means "unchanged" to setresuid(2), which
/// would leave the process running as root.
pub const ID_MAX: u32 = u32::MAX - 1;
/// The maximum number of bytes read from /etc/passwd and /etc/group. Later lines are ignored.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The maximum number of supplementary groups on Linux (NGROUPS_MAX).
const GROUPS_MAX: usize = 65_536;
/// The home directory of a user that has no entry in /etc/passwd.
const HOME_DEFAULT: &str = "/";

/// A resolved user, with numeric IDs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// The groups that list the user as a member. Empty if a group was specified explicitly.
    pub additional_gids: Vec<u32>,
    pub home: String,
}

fn refuse(text: &str, reason: &str) -> Failure {
    Failure::invalid("reading the user", format!("{text:?} {reason}"))
}

/// Parses `UID` or `UID:GID`. Only decimal numbers are accepted, as in `exec --user` of runc and
/// crun.
pub fn ids(text: &str) -> Result<(u32, Option<u32>), Failure> {
    let parse_id = |part: &str| {
        id(part).ok_or_else(|| {
            refuse(
                text,
                &format!("is not UID or UID:GID with numbers from 0 to {ID_MAX}"),
            )
        })
    };
    match text.split_once(':') {
        None => Ok((parse_id(text)?, None)),
        Some((user, group)) => Ok((parse_id(user)?, Some(parse_id(group)?))),
    }
}

/// Parses a decimal ID. Returns `None` if the text has a sign, whitespace or other characters, or
/// is out of range.
fn id(text: &str) -> Option<u32> {
    let is_numeric = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_numeric
        .then(|| text.parse().ok())
        .flatten()
        .filter(|id| *id <= ID_MAX)
}

/// Resolves `USER[:GROUP]` against /etc/passwd and /etc/group under `root`. Each part is a name or
/// a number, and an empty user means UID 0. A missing file is treated as empty.
pub fn look_up(root: BorrowedFd<'_>, text: &str) -> Result<User, Failure> {
    let read = |path: &str| {
        read_file(root, path).context(format_args!("reading /{path} of the container"))
    };
    find(&read("etc/passwd")?, &read("etc/group")?, text)
}

/// Returns the home directory for a UID from /etc/passwd in this process's root, or `/` if there is
/// none.
pub(crate) fn home(uid: u32) -> String {
    let root = file::open("/", libc::O_PATH | libc::O_DIRECTORY);
    let passwd = root.and_then(|root| read_file(root.as_fd(), "etc/passwd"));
    find_home(&passwd.unwrap_or_default(), uid).to_owned()
}

fn find_home(passwd: &[u8], uid: u32) -> &str {
    lines(passwd)
        .filter_map(account)
        .filter(|account| account.uid == uid)
        .find_map(|account| account.home())
        .unwrap_or(HOME_DEFAULT)
}

/// Reads a regular file under `root`, up to the size limit. Symlinks are resolved inside the root.
fn read_file(root: BorrowedFd<'_>, path: &str) -> io::Result<Vec<u8>> {
    // O_NONBLOCK avoids blocking if the file is a FIFO.
    let flags = libc::O_RDONLY | libc::O_NONBLOCK | libc::O_NOCTTY;
    let fd = match file::openat2(root, path, flags, IN_ROOT) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR)) => {
            return Ok(Vec::new());
        }
        other => other?,
    };
    if !file::stat(fd.as_fd())?.has_type(libc::S_IFREG) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "it is not a file",
        ));
    }
    let mut bytes = Vec::new();
    File::from(fd)
        .take(FILE_BYTES_MAX)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Like `look_up`, given the contents of the files. A numeric ID needs no entry. The first matching
/// line wins, and malformed lines are skipped.
pub fn find(passwd: &[u8], group: &[u8], text: &str) -> Result<User, Failure> {
    let (name_or_id, group_spec) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    if group_spec.is_some_and(|group| group.is_empty() || group.contains(':')) {
        return Err(refuse(text, "is not USER or USER:GROUP"));
    }
    let name_or_id = if name_or_id.is_empty() {
        "0"
    } else {
        name_or_id
    };
    let number = id(name_or_id);
    let account = lines(passwd)
        .filter_map(account)
        .find(|account| account.name == name_or_id.as_bytes() || Some(account.uid) == number);
    let (uid, mut gid) = match (&account, number) {
        (Some(account), _) => (account.uid, account.gid),
        (None, Some(uid)) => (uid, 0),
        (None, None) => {
            return Err(refuse(
                name_or_id,
                "is not a user in the container's /etc/passwd",
            ));
        }
    };
    let mut additional_gids = Vec::new();
    if let Some(name_or_id) = group_spec {
        let number = id(name_or_id);
        let entry = lines(group)
            .filter_map(parse_group_entry)
            .find(|group| group.name == name_or_id.as_bytes() || Some(group.gid) == number);
        gid = entry
            .map(|group| group.gid)
            .or(number)
            .ok_or_else(|| refuse(name_or_id, "is not a group in the container's /etc/group"))?;
    } else if let Some(account) = &account {
        additional_gids = lines(group)
            .filter_map(parse_group_entry)
            .filter(|group| group.members().any(|member| member == account.name))
            .map(|group| group.gid)
            .take(GROUPS_MAX)
            .collect();
    }
    let home = account.and_then(|account| account.home());
    Ok(User {
        uid,
        gid,
        additional_gids,
        home: home.unwrap_or(HOME_DEFAULT).to_owned(),
    })
}

/// An entry in passwd(5).
struct Account<'a> {
    name: &'a [u8],
    uid: u32,
    gid: u32,
    home: &'a [u8],
}

impl<'a> Account<'a> {
    fn home(&self) -> Option<&'a str> {
        let home = std::str::from_utf8(self.home).ok()?;
        (home.starts_with('/') && !home.contains('\0')).then_some(home)
    }
}

/// An entry in group(5).
struct GroupEntry<'a> {
    name: &'a [u8],
    gid: u32,
    list: &'a [u8],
}

impl<'a> GroupEntry<'a> {
    fn members(&self) -> impl Iterator<Item = &'a [u8]> {
        self.list.split(|byte| *byte == b',')
    }
}

fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n')
}

fn account(line: &[u8]) -> Option<Account<'_>> {
    let mut fields = line.split(|byte| *byte == b':');
    let name = fields.next().filter(|name| !name.is_empty())?;
    let (uid, gid, _comment) = (fields.nth(1)?, fields.next()?, fields.next()?);
    Some(Account {
        name,
        uid: number(uid)?,
        gid: number(gid)?,
        home: fields.next().unwrap_or_default(),
    })
}

fn parse_group_entry(line: &[u8]) -> Option<GroupEntry<'_>> {
    let mut fields = line.split(|byte| *byte == b':');
    let name = fields.next().filter(|name| !name.is_empty())?;
    let (_, gid) = (fields.next()?, fields.next()?);
    Some(GroupEntry {
        name,
        gid: number(gid)?,
        list: fields.next().unwrap_or_default(),
    })
}

fn number(field: &[u8]) -> Option<u32> {
    std::str::from_utf8(field).ok().and_then(id)
}

#[cfg(test)]
mod tests;
