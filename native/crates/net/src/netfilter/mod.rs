//! nf_tables and conntrack in small: our own table in each namespace, changed by transactions of netlink messages, without the `nft` program.

pub mod constants;
pub mod expressions;
pub mod flows;
mod read;
pub mod transaction;

use crate::netlink::constants::AF_INET;
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use std::io;
use transaction::Transaction;

/// The packet filter of one namespace.
pub struct Filter {
    socket: io::Result<NetlinkSocket>,
    /// Whether our table has been made or found with its rules by this process.
    prepared: bool,
}

impl Filter {
    /// Opens the filter of the calling thread's namespace. A kernel without one is told when it is needed.
    pub fn open() -> Self {
        Self {
            socket: NetlinkSocket::open_netfilter(),
            prepared: false,
        }
    }

    pub fn socket(&mut self) -> Result<&mut NetlinkSocket, NetlinkError> {
        self.socket.as_mut().map_err(|error| NetlinkError {
            errno: error.raw_os_error().unwrap_or(libc::EIO),
            text: Some("this kernel has no nf_tables, which services and ports need".into()),
        })
    }

    pub fn is_prepared(&self) -> bool {
        self.prepared
    }

    /// Makes changes to our table of an address family, all or none.
    pub fn commit(
        &mut self,
        family: u8,
        changes: impl FnOnce(&mut Transaction),
    ) -> Result<(), NetlinkError> {
        let mut transaction = Transaction::begin(family);
        changes(&mut transaction);
        transaction.commit(self.socket()?)
    }

    /// Makes our table for IPv4 as `structure` says, in one step; what it holds beside its fixed rules stays.
    pub fn prepare(&mut self, structure: fn(&mut Transaction)) -> Result<(), NetlinkError> {
        self.commit(AF_INET, structure)?;
        self.prepared = true;
        Ok(())
    }

    /// Makes a change. When somebody flushed our table, it is made again first.
    pub fn change(
        &mut self,
        structure: fn(&mut Transaction),
        change: impl Fn(&mut Transaction),
    ) -> Result<(), NetlinkError> {
        match self.commit(AF_INET, &change) {
            Err(error) if error.is(libc::ENOENT) => self.commit(AF_INET, |whole| {
                structure(whole);
                change(whole);
            }),
            other => other,
        }
    }
}
