//! A minimal nf_tables and conntrack client. It manages Shoal's table in each namespace with
//! netlink transactions, without the `nft` program.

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
    table: &'static str,
    socket: io::Result<NetlinkSocket>,
    /// Whether this process has already set up the table and its fixed rules.
    prepared: bool,
}

impl Filter {
    /// Opens the packet filter of the calling thread's namespace. If the kernel lacks nf_tables,
    /// the error is reported on first use.
    pub fn open() -> Self {
        Self::open_table(transaction::TABLE)
    }

    /// Like `open`, but for another table than Shoal's main one.
    pub fn open_table(table: &'static str) -> Self {
        Self {
            table,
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

    /// Atomically applies changes to Shoal's table for an address family.
    pub fn commit(
        &mut self,
        family: u8,
        changes: impl FnOnce(&mut Transaction),
    ) -> Result<(), NetlinkError> {
        let mut transaction = Transaction::begin(family, self.table);
        changes(&mut transaction);
        transaction.commit(self.socket()?)
    }

    /// Atomically creates or updates the IPv4 table by running `define_table`. Contents other than
    /// the fixed rules are kept.
    pub fn prepare(&mut self, define_table: fn(&mut Transaction)) -> Result<(), NetlinkError> {
        self.commit(AF_INET, define_table)?;
        self.prepared = true;
        Ok(())
    }

    /// Applies a change. If another program has flushed the table, the table is recreated in the
    /// same transaction.
    pub fn change(
        &mut self,
        define_table: fn(&mut Transaction),
        change: impl Fn(&mut Transaction),
    ) -> Result<(), NetlinkError> {
        match self.commit(AF_INET, &change) {
            Err(error) if error.has_errno(libc::ENOENT) => self.commit(AF_INET, |transaction| {
                define_table(transaction);
                change(transaction);
            }),
            other => other,
        }
    }
}
