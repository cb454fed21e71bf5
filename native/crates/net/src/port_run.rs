//! Applies consecutive operations on published ports as one batch, so that a large port range takes a few reads and transactions.

use crate::error::SandboxError;
use crate::operations::{Operation, PortPut, PortRemove};
use crate::ports::Ports;
use crate::ports_ipv6::Ipv6Ports;
use crate::sandboxes::Sandboxes;
use crate::stale::StaleFlows;
use crate::types;
use crate::uplink::Host;
use crate::userland_proxy::{ProxiedPorts, is_proxied};
use shoal_protocol::Failure;
use std::collections::HashSet;
use std::mem::discriminant;
use std::net::Ipv4Addr;

/// Maximum number of ports in one nftables transaction.
const BATCH_PORTS_MAX: usize = 1024;

/// One result for each port of a batch. The outer error means that the batch failed as a whole.
pub type BatchResult = Result<Vec<Result<(), SandboxError>>, SandboxError>;

/// The state that a batch changes.
pub struct PortBatch<'a> {
    pub host: &'a mut Host,
    pub sandboxes: &'a mut Sandboxes,
    pub ipv4: &'a mut Ports,
    pub ipv6: &'a mut Ipv6Ports,
    pub proxied: &'a mut ProxiedPorts,
    pub stale: &'a mut StaleFlows,
}

/// Returns the leading operations that all publish, or all remove, distinct ports.
pub fn leading_batch(operations: &[Result<Operation, Failure>]) -> Vec<&Operation> {
    let mut kind = None;
    let mut seen = HashSet::new();
    let parsed = operations.iter().map_while(|parsed| parsed.as_ref().ok());
    parsed
        .take(BATCH_PORTS_MAX)
        .take_while(|next| {
            let (Operation::PortPut(PortPut {
                protocol,
                port,
                address,
                ..
            })
            | Operation::PortRemove(PortRemove {
                protocol,
                port,
                address,
                ..
            })) = next
            else {
                return false;
            };
            let address = address
                .as_deref()
                .and_then(|text| types::address(text).ok());
            let address = address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            *kind.get_or_insert(discriminant(*next)) == discriminant(*next)
                && seen.insert((*protocol, *port, address))
        })
        .collect()
}

impl PortBatch<'_> {
    /// Applies the operations that `leading_batch` returned, and returns the failure of each.
    pub fn apply(&mut self, port_operations: &[&Operation]) -> Vec<Option<Failure>> {
        let results = match self.batch(port_operations) {
            Ok(results) => results,
            Err(error) if port_operations.len() == 1 => vec![Err(error)],
            // Retry each operation separately, so that one broken network does not fail the ports
            // of other networks.
            Err(_) => {
                return port_operations
                    .iter()
                    .flat_map(|single| self.apply(&[single]))
                    .collect();
            }
        };
        let failures = results.into_iter().zip(port_operations);
        failures
            .map(|(result, operation)| {
                result
                    .err()
                    .map(|error| error.failure(operation.describe()))
            })
            .collect()
    }

    fn batch(&mut self, port_operations: &[&Operation]) -> BatchResult {
        // Both are indexed by address family: IPv4, IPv6, and IPv6 through the proxy.
        let mut puts = [Vec::new(), Vec::new(), Vec::new()];
        let mut removals = [Vec::new(), Vec::new(), Vec::new()];
        let mut families = Vec::with_capacity(port_operations.len());
        for operation in port_operations {
            let family = |address: &Option<String>, implied| {
                if is_proxied(address.as_deref(), implied) {
                    return 2;
                }
                usize::from(address.as_ref().is_some_and(|text| text.contains(':')))
            };
            match operation {
                Operation::PortPut(put) => {
                    families.push(family(&put.address, put.implied));
                    puts[family(&put.address, put.implied)].push(put);
                }
                Operation::PortRemove(removal) => {
                    families.push(family(&removal.address, removal.implied));
                    removals[family(&removal.address, removal.implied)].push(removal);
                }
                _ => unreachable!("a batch has only port operations"),
            }
        }
        let Self {
            host,
            sandboxes,
            ipv4,
            ipv6,
            proxied,
            stale,
        } = self;
        // IPv4 goes first, because its wildcard socket reserves the port for both families.
        let results = if port_operations[0].is_removal() {
            [
                ipv4.remove(host, sandboxes, &removals[0], stale)?,
                ipv6.remove(host, &removals[1])?,
                proxied.remove(&removals[2]),
            ]
        } else {
            [
                ipv4.put(host, sandboxes, &puts[0], stale)?,
                ipv6.put(host, &puts[1], ipv4)?,
                proxied.put(host, &puts[2], ipv4)?,
            ]
        };
        let mut results = results.map(Vec::into_iter);
        Ok(families
            .into_iter()
            .filter_map(|family| results[family].next())
            .collect())
    }
}
