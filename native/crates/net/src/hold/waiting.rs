//! Decides which of a sandbox's queued packets wait, and for how long.

use super::WaitingClient;
use super::packet::Syn;
use super::queue::Verdict;
use crate::subnet::Subnet;
use serde::Deserialize;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Further packets of a hold are dropped, and their clients send them again.
const PACKETS_MAX: usize = 1_024;

/// The destinations of one service in one sandbox.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hold {
    pub id: String,
    pub sandbox: String,
    pub addresses: Vec<IpAddr>,
    /// The published TCP ports, which arrive on the uplink.
    pub ports: Vec<u16>,
    /// A packet is released after this time. Without a backend, the kernel then resets its client.
    pub timeout_ms: u32,
    /// The packets of these sources do not wait.
    pub ignore: Vec<Subnet>,
    /// If set, only the packets that network policy allows wait.
    pub clients: Option<Vec<AllowedClients>>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct AllowedClients {
    addresses: Vec<IpAddr>,
    /// `None` allows every port.
    ports: Option<Vec<u16>>,
}

impl Hold {
    fn has_destination(&self, Syn { to, .. }: Syn) -> bool {
        self.addresses.contains(&to.ip()) || self.ports.contains(&to.port())
    }

    fn admits(&self, Syn { from, to }: Syn) -> bool {
        let allows = |clients: &AllowedClients| {
            let ports = clients.ports.as_ref();
            clients.addresses.contains(&from.ip()) && ports.is_none_or(|p| p.contains(&to.port()))
        };
        let clients = self.clients.as_ref();
        !self.ignore.iter().any(|subnet| subnet.contains(from.ip()))
            && clients.is_none_or(|all| all.iter().any(allows))
    }
}

struct Packet {
    id: u32,
    syn: Syn,
    deadline: Instant,
}

/// The holds of one sandbox by ID, each with its packets, oldest first.
#[derive(Default)]
pub struct Waiting {
    holds: BTreeMap<String, (Hold, VecDeque<Packet>)>,
    /// False until the first complete list, before which the rules may have holds of the previous core.
    knows_all: bool,
}

impl Waiting {
    /// Replaces the holds, and returns the verdicts for the packets of those that end.
    pub fn replace(&mut self, holds: Vec<Hold>, keeps_others: bool) -> Vec<Verdict> {
        self.knows_all |= !keeps_others;
        let mut others = std::mem::take(&mut self.holds);
        for hold in holds {
            let packets = others.remove(&hold.id).unwrap_or_default().1;
            self.holds.insert(hold.id.clone(), (hold, packets));
        }
        if keeps_others {
            self.holds.append(&mut others);
        }
        let ended = others.into_values().flat_map(|(_, packets)| packets);
        ended.map(|packet| Verdict::Release(packet.id)).collect()
    }

    /// Holds a packet or adds its verdict. Returns its client if it is the only packet of its hold.
    pub fn add(
        &mut self,
        id: u32,
        syn: Option<Syn>,
        now: Instant,
        verdicts: &mut Vec<Verdict>,
    ) -> Option<WaitingClient> {
        let found = syn.and_then(|syn| {
            let mut holds = self.holds.values_mut();
            let (hold, packets) = holds.find(|(hold, _)| hold.has_destination(syn))?;
            Some((syn, hold, packets))
        });
        if found.is_none() && !self.knows_all {
            // Its service may have no backend yet. The client sends the packet again.
            verdicts.push(Verdict::Drop(id));
            return None;
        }
        let Some((syn, hold, packets)) = found.filter(|(syn, hold, _)| hold.admits(*syn)) else {
            verdicts.push(Verdict::Release(id));
            return None;
        };
        if let Some(earlier) = packets.iter_mut().find(|packet| packet.syn == syn) {
            // The newer packet is kept, because the client may have reused its port.
            verdicts.push(Verdict::Drop(std::mem::replace(&mut earlier.id, id)));
            return None;
        }
        if packets.len() >= PACKETS_MAX {
            verdicts.push(Verdict::Drop(id));
            return None;
        }
        let deadline = now + Duration::from_millis(hold.timeout_ms.into());
        packets.push_back(Packet { id, syn, deadline });
        (packets.len() == 1).then(|| WaitingClient {
            id: hold.id.clone(),
            client: syn.from.ip(),
        })
    }

    /// Returns the verdicts for the packets whose time is over.
    pub fn expire(&mut self, now: Instant) -> Vec<Verdict> {
        let mut verdicts = Vec::new();
        for (_, packets) in self.holds.values_mut() {
            let count = packets.iter().take_while(|one| one.deadline <= now).count();
            verdicts.extend(packets.drain(..count).map(|one| Verdict::Release(one.id)));
        }
        verdicts
    }

    pub fn deadline(&self) -> Option<Instant> {
        let oldest = self.holds.values().filter_map(|(_, all)| all.front());
        oldest.map(|packet| packet.deadline).min()
    }

    pub fn list(&self) -> impl Iterator<Item = WaitingClient> {
        self.holds.iter().filter_map(|(id, (_, packets))| {
            Some(WaitingClient {
                id: id.clone(),
                client: packets.front()?.syn.from.ip(),
            })
        })
    }
}

#[cfg(test)]
mod tests;
