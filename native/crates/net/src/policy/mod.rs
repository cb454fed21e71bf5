//! Network policy (see docs/operate/network-policy.md). Each protected container has a packet filter in its
//! own network namespace, which therefore covers all of its interfaces. That filter trusts source
//! addresses, so the sandboxes and the host drop packets that could forge one.

mod connections;
pub mod container;
pub mod source_guard;
pub mod tunnel_guard;

use crate::netfilter::Filter;
use crate::netfilter::transaction::{Data, Element, Transaction};
use crate::netlink::socket::{NetlinkError, ignore};
use std::collections::HashSet;

/// The maximum number of set elements in one transaction, which must fit in the send buffer.
const ELEMENTS_PER_TRANSACTION: usize = 20_000;

/// The name of a set and the keys that it must contain.
type SetContents = (&'static str, HashSet<Vec<u8>>);

/// A table whose rules never change, because all of its data is in sets. Replacing a rule would
/// briefly refuse allowed packets.
struct Table {
    family: u8,
    /// The base chain that `define_rules` creates.
    chain: &'static str,
    define_sets: fn(&mut Transaction),
    define_rules: fn(&mut Transaction),
}

impl Table {
    /// Creates or updates the table. Keys are added before others are removed, and a new table gets
    /// its rules last, so that packets that are allowed before and after the change always pass.
    /// Returns the keys that it has removed.
    fn put(
        &self,
        filter: &mut Filter,
        sets: &[SetContents],
    ) -> Result<Vec<SetContents>, NetlinkError> {
        let is_new = !filter.has_rules_in(self.family, self.chain)?;
        if is_new {
            filter.commit(self.family, |transaction| {
                transaction.table();
                (self.define_sets)(transaction);
            })?;
        }
        let mut stale = Vec::new();
        for (set, keys) in sets {
            let (kept, removed): (Vec<_>, Vec<_>) = filter
                .elements(self.family, set)?
                .into_iter()
                .partition(|element| keys.contains(&element.key));
            let kept: HashSet<_> = kept.into_iter().map(|element| element.key).collect();
            let added: Vec<_> = keys
                .difference(&kept)
                .map(|key| Element::new(key.clone(), Data::None))
                .collect();
            for chunk in added.chunks(ELEMENTS_PER_TRANSACTION) {
                filter.commit(self.family, |transaction| transaction.put(set, chunk))?;
            }
            stale.push((set, removed));
        }
        for (set, removed) in &stale {
            for chunk in removed.chunks(ELEMENTS_PER_TRANSACTION) {
                filter.commit(self.family, |transaction| transaction.remove(set, chunk))?;
            }
        }
        if is_new {
            filter.commit(self.family, self.define_rules)?;
        }
        let keys = |removed: Vec<Element>| removed.into_iter().map(|element| element.key).collect();
        Ok(stale
            .into_iter()
            .map(|(set, removed)| (*set, keys(removed)))
            .collect())
    }

    /// Removes the table if it has the policy's chain.
    fn remove(&self, filter: &mut Filter) -> Result<(), NetlinkError> {
        if !filter.has_rules_in(self.family, self.chain)? {
            return Ok(());
        }
        ignore(
            libc::ENOENT,
            filter.commit(self.family, Transaction::remove_table),
        )
    }
}

fn address_bytes(address: std::net::IpAddr) -> Vec<u8> {
    match address {
        std::net::IpAddr::V4(address) => address.octets().to_vec(),
        std::net::IpAddr::V6(address) => address.octets().to_vec(),
    }
}
