//! Counts the connections to services in the conntrack tables of sandboxes. A connection counts only
//! on the node where it enters the network, although the node of its task tracks it too.

use crate::error::SandboxError;
use crate::namespace;
use crate::netfilter::flows::{self, Flow};
use crate::netlink::socket::NetlinkSocket;
use crate::operations::Protocol;
use crate::subnet::Subnet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::os::fd::OwnedFd;

/// The body of `connections-count`.
#[derive(Debug, Deserialize)]
pub struct CountRequest {
    pub sandboxes: Vec<CountedSandbox>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CountedSandbox {
    pub sandbox: String,
    /// The addresses of this node's containers.
    local_addresses: HashSet<IpAddr>,
    services: Vec<CountedService>,
}

#[derive(Debug, Deserialize)]
struct CountedService {
    id: String,
    /// The addresses of its tasks.
    addresses: Vec<IpAddr>,
    /// The connections of these sources do not count.
    ignore: Vec<Subnet>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Count {
    /// The TCP connections that are open in at least one direction.
    open: u32,
    /// The connections that the previous call did not see, and all flows of UDP and SCTP.
    opened: u32,
}

/// The conntrack IDs of the connections that one call has counted. An entry stays for at least 10
/// seconds after its connection ends, so calls at shorter intervals see every connection.
pub type Seen = HashSet<u32>;

/// The result of one call.
#[derive(Default)]
pub struct Counts {
    /// Services without connections are absent.
    pub by_service: BTreeMap<String, Count>,
    pub seen: Seen,
}

impl Counts {
    pub fn add(&mut self, sandbox: &CountedSandbox, flows: &[Flow], before: &Seen) {
        let by_address: HashMap<IpAddr, &CountedService> = sandbox
            .services
            .iter()
            .flat_map(|service| service.addresses.iter().map(move |one| (*one, service)))
            .collect();
        for flow in flows {
            let Some(service) = by_address.get(&flow.reply_source.ip()) else {
                continue;
            };
            let client = flow.from.ip();
            let is_balanced = flow.to != flow.reply_source;
            let enters_here = is_balanced || sandbox.local_addresses.contains(&client);
            // A service's connections to itself are not demand.
            let is_own = by_address.get(&client).is_some_and(|o| o.id == service.id);
            let is_ignored = service.ignore.iter().any(|subnet| subnet.contains(client));
            if !enters_here || is_own || is_ignored || flow.to.port() == 0 {
                continue;
            }
            self.seen.insert(flow.id);
            let is_new = flow.protocol != Protocol::Tcp.number() || !before.contains(&flow.id);
            if is_new || flow.is_open {
                let count = self.by_service.entry(service.id.clone()).or_default();
                count.open += u32::from(flow.is_open);
                count.opened += u32::from(is_new);
            }
        }
    }
}

/// Lists the flows of a sandbox. The kernel walks the entries of all namespaces for that, so an empty
/// sandbox is recognized by its counter.
pub fn list_flows(sandbox: &OwnedFd) -> Result<Vec<Flow>, SandboxError> {
    let socket = namespace::inside(sandbox, || {
        let count = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count");
        let is_empty = count.is_ok_and(|text| text.trim() == "0");
        (!is_empty).then(NetlinkSocket::open_netfilter).transpose()
    })?;
    let flows = socket.map(|mut socket| flows::all(&mut socket));
    Ok(flows.transpose()?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const TCP: u8 = 6;

    fn count(protocol: u8, from: &str, to: &str, is_open: bool, before: &Seen) -> (u32, u32) {
        let sandbox = serde_json::from_value(json!({
            "sandbox": "ov-1",
            "localAddresses": ["10.0.0.5", "10.0.0.4"],
            "services": [{"id": "db", "addresses": ["10.0.0.3", "10.0.0.4"], "ignore": ["192.0.2.0/24"]}],
        }));
        let [from, to, task] = [from, to, "10.0.0.3:80"].map(|end| end.parse().unwrap());
        let flow = Flow::for_test(protocol, [from, to, task], is_open);
        let mut counts = Counts::default();
        counts.add(&sandbox.unwrap(), &[flow], before);
        let Count { open, opened } = counts.by_service.remove("db").unwrap_or_default();
        (open, opened)
    }

    #[test]
    fn a_connection_counts_only_where_it_enters_the_network() {
        for (from, to, expected) in [
            ("10.0.0.5:1", "10.0.0.2:80", (1, 1)),
            ("10.0.0.5:1", "10.0.0.3:80", (1, 1)),
            ("198.51.100.1:1", "169.254.1.1:8080", (1, 1)),
            ("10.0.0.6:1", "10.0.0.3:80", (0, 0)),
            ("10.0.0.4:1", "10.0.0.3:80", (0, 0)),
            ("192.0.2.1:1", "169.254.1.1:8080", (0, 0)),
        ] {
            assert_eq!(count(TCP, from, to, true, &Seen::new()), expected, "{from}");
        }
    }

    #[test]
    fn a_known_connection_counts_only_while_it_is_open() {
        let (from, to, seen) = ("10.0.0.5:1", "10.0.0.2:80", Seen::from([1]));
        assert_eq!(count(TCP, from, to, false, &Seen::new()), (0, 1));
        assert_eq!(count(TCP, from, to, false, &seen), (0, 0));
        assert_eq!(count(TCP, from, to, true, &seen), (1, 0));
        assert_eq!(count(17, from, to, false, &seen), (0, 1));
    }
}
