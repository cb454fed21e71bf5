//! Which user and groups `NAME[:GROUP]` or `UID[:GID]` stands for: strictly read, and looked up in the container's own files by descriptor.
//!
//! A user that is no number and no name in these files is refused; nothing is ever taken for root because it could not be read (CVE-2026-30892).

use crate::sys::file::{self, IN_ROOT};
use shoal_protocol::{Doing, Failure};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};

/// Highest user or group id. The next one, -1, means "leave as it is" to setresuid(2), so that the process would stay root.
pub const ID_MAX: u32 = u32::MAX - 1;
/// How much of /etc/passwd and /etc/group is read; later lines count as not there.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Most supplementary groups that Linux takes (NGROUPS_MAX).
const GROUPS_MAX: usize = 65_536;
/// The home of a user without a line of its own.
const HOME_DEFAULT: &str = "/";

/// A user and its groups, by number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// Groups that list the user as a member; none when a group was asked for.
    pub additional_gids: Vec<u32>,
    pub home: String,
}

fn refuse(text: &str, why: &str) -> Failure {
    Failure::invalid("reading the user", format!("{text:?} {why}"))
}

/// Reads `UID` or `UID:GID`, decimal numbers and nothing else, as runc's and crun's `exec --user` has it.
pub fn ids(text: &str) -> Result<(u32, Option<u32>), Failure> {
    let whole = |part: &str| {
        id(part).ok_or_else(|| {
            refuse(
                text,
                &format!("is not UID or UID:GID with numbers of 0 to {ID_MAX}"),
            )
        })
    };
    match text.split_once(':') {
        None => Ok((whole(text)?, None)),
        Some((user, group)) => Ok((whole(user)?, Some(whole(group)?))),
    }
}

/// A decimal number without sign, blank or surplus; `None` for anything else.
fn id(text: &str) -> Option<u32> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits
        .then(|| text.parse().ok())
        .flatten()
        .filter(|id| *id <= ID_MAX)
}

/// Looks `NAME`, `UID`, `NAME:GROUP` and their mixtures up in /etc/passwd and /etc/group below `root` (empty: user 0). A missing file is an empty one.
pub fn look_up(root: BorrowedFd<'_>, text: &str) -> Result<User, Failure> {
    let read =
        |path: &str| read_file(root, path).doing(format_args!("reading /{path} of the container"));
    find(&read("etc/passwd")?, &read("etc/group")?, text)
}

/// The home of a user by number, from the /etc/passwd of this process's root; `/` for one that has none.
pub(crate) fn home(uid: u32) -> String {
    let root = file::open("/", libc::O_PATH | libc::O_DIRECTORY);
    let passwd = root.and_then(|root| read_file(root.as_fd(), "etc/passwd"));
    home_of(&passwd.unwrap_or_default(), uid).to_owned()
}

fn home_of(passwd: &[u8], uid: u32) -> &str {
    lines(passwd)
        .filter_map(account)
        .filter(|account| account.uid == uid)
        .find_map(|account| account.home())
        .unwrap_or(HOME_DEFAULT)
}

/// A regular file below `root`, as far as it counts; links are followed inside only.
fn read_file(root: BorrowedFd<'_>, path: &str) -> io::Result<Vec<u8>> {
    // Not waiting for the writer of a pipe.
    let flags = libc::O_RDONLY | libc::O_NONBLOCK | libc::O_NOCTTY;
    let fd = match file::openat2(root, path, flags, IN_ROOT) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR)) => {
            return Ok(Vec::new());
        }
        other => other?,
    };
    if !file::stat(fd.as_fd())?.is(libc::S_IFREG) {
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

/// The same on the files' bytes. A number needs no line; of several lines the first counts; a broken line is none.
pub fn find(passwd: &[u8], group: &[u8], text: &str) -> Result<User, Failure> {
    let (wanted, wanted_group) = match text.split_once(':') {
        Some((user, group)) => (user, Some(group)),
        None => (text, None),
    };
    if wanted_group.is_some_and(|group| group.is_empty() || group.contains(':')) {
        return Err(refuse(text, "is not USER or USER:GROUP"));
    }
    let wanted = if wanted.is_empty() { "0" } else { wanted };
    let number = id(wanted);
    let account = lines(passwd)
        .filter_map(account)
        .find(|account| account.name == wanted.as_bytes() || Some(account.uid) == number);
    let (uid, mut gid) = match (&account, number) {
        (Some(account), _) => (account.uid, account.gid),
        (None, Some(uid)) => (uid, 0),
        (None, None) => return Err(refuse(wanted, "is no user of the container's /etc/passwd")),
    };
    let mut additional_gids = Vec::new();
    if let Some(wanted) = wanted_group {
        let number = id(wanted);
        let known = lines(group)
            .filter_map(membership)
            .find(|group| group.name == wanted.as_bytes() || Some(group.gid) == number);
        gid = known
            .map(|group| group.gid)
            .or(number)
            .ok_or_else(|| refuse(wanted, "is no group of the container's /etc/group"))?;
    } else if let Some(account) = &account {
        additional_gids = lines(group)
            .filter_map(membership)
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

/// A line of passwd(5).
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

/// A line of group(5).
struct Membership<'a> {
    name: &'a [u8],
    gid: u32,
    list: &'a [u8],
}

impl<'a> Membership<'a> {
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

fn membership(line: &[u8]) -> Option<Membership<'_>> {
    let mut fields = line.split(|byte| *byte == b':');
    let name = fields.next().filter(|name| !name.is_empty())?;
    let (_, gid) = (fields.next()?, fields.next()?);
    Some(Membership {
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
