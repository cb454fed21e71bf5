//! Encrypted VXLAN packets between nodes: IPsec in transport mode, for the packets of one UDP port.
//!
//! Two policies, which name no node, want every packet to that port encrypted. So one whose key is missing is dropped and never sent or taken as it is.
//! The packet filter drops such packets as well, should somebody remove the policies.

mod keys;
#[cfg(test)]
mod tests;
mod xfrm;

use crate::error::SandboxError;
use crate::host_filter;
use crate::namespace;
use crate::netfilter::constants::NF_DROP;
use crate::netfilter::expressions::{DESTINATION_PORT, Expressions, Meta};
use crate::netfilter::transaction::{ARRIVED, BEFORE_CONNECTIONS, Transaction};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::operations::{EncryptionPut, Protocol};
use crate::types::Address;
use crate::uplink::Host;
use keys::Secret;
use serde::Serialize;
use std::collections::HashMap;
use std::net::Ipv4Addr;
use xfrm::{Direction, KnownState, State};

/// Chains of our table that drop what is not encrypted.
const ARRIVING: &str = "encrypted-arriving";
const LEAVING: &str = "encrypted-leaving";
/// Packets after which a state that sends is made anew: the kernel ends one after 2^32, and looks at it come more often than that.
const SENT_MAX: u32 = 1 << 31;

/// The wanted encryption of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    port: u16,
    local: Ipv4Addr,
    remotes: Vec<Ipv4Addr>,
    secrets: Vec<Secret>,
    /// Number of the secret that packets are sent with; all are good for those that arrive.
    sending: u32,
}

/// The encryption as the kernel has it; without remotes and secrets where that is not what this process applied last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct EncryptionSnapshot {
    pub port: u16,
    pub local: String,
    pub remotes: Vec<String>,
    /// Their numbers alone.
    pub secrets: Vec<u32>,
    pub sending: u32,
}

/// Encryption between this node and others.
#[derive(Default)]
pub struct Encryption {
    socket: Option<NetlinkSocket>,
    applied: Option<Wanted>,
}

impl Wanted {
    /// Reads the values of an operation.
    pub fn read(put: &EncryptionPut) -> Result<Self, String> {
        let sending = put.sending;
        let wanted = Self {
            port: put.port,
            local: Ipv4Addr::read(&put.local)?,
            remotes: Ipv4Addr::read_all(&put.remotes)?,
            secrets: put
                .secrets
                .iter()
                .map(|secret| Secret::read(secret.number, &secret.secret))
                .collect::<Result<_, _>>()?,
            sending,
        };
        if wanted.secrets.iter().all(|secret| secret.number != sending) {
            return Err(format!("there is no secret {sending} to send with"));
        }
        Ok(wanted)
    }

    /// The states that the kernel should have: to each node one, and from each node one for every secret.
    fn states(&self) -> Vec<State> {
        let mut states = Vec::with_capacity(self.remotes.len() * (self.secrets.len() + 1));
        for remote in &self.remotes {
            for secret in &self.secrets {
                states.push(state(secret, *remote, self.local));
                if secret.number == self.sending {
                    states.push(state(secret, self.local, *remote));
                }
            }
        }
        states
    }

    fn snapshot(&self) -> EncryptionSnapshot {
        EncryptionSnapshot {
            port: self.port,
            local: self.local.to_string(),
            remotes: self.remotes.iter().map(Ipv4Addr::to_string).collect(),
            secrets: self.secrets.iter().map(|secret| secret.number).collect(),
            sending: self.sending,
        }
    }
}

/// A step from the kernel's states to the wanted ones.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Add(State),
    Remove(State),
}

impl Encryption {
    /// Has the kernel drop every packet to the port that is not encrypted, from now on.
    pub fn guard(&mut self, host: &mut Host, port: u16) -> Result<(), SandboxError> {
        let socket = self.socket(host)?;
        let own = policies(socket).map_err(explained)?;
        for direction in [Direction::Arriving, Direction::Leaving] {
            let replace = own.contains(&(direction, port));
            match socket.request(&xfrm::put_policy(direction, port, replace)) {
                Err(error) if error.is(libc::EEXIST) => {
                    return Err(SandboxError::Conflict(format!(
                        "the host already has an IPsec policy for UDP port {port}; remove it, or use another --data-path-port"
                    )));
                }
                other => other.map_err(explained)?,
            }
        }
        host.filter
            .change(host_filter::structure, |change| drop_plain(change, port))?;
        Ok(())
    }

    /// Makes the kernel's states the wanted ones. Keys for packets that arrive come first and go last, so that none is lost.
    pub fn put(&mut self, host: &mut Host, wanted: Wanted) -> Result<(), SandboxError> {
        self.applied = None;
        self.guard(host, wanted.port)?;
        let socket = self.socket(host)?;
        let steps = steps(&states(socket)?, &wanted.states(), wanted.local)?;
        take(socket, &steps)?;
        for (direction, port) in policies(socket)? {
            if port != wanted.port {
                socket.request(&xfrm::remove_policy(direction, port))?;
            }
        }
        self.applied = Some(wanted);
        Ok(())
    }

    /// Removes all that is ours. No device may use the port any more.
    pub fn remove(&mut self, host: &mut Host) -> Result<(), SandboxError> {
        self.applied = None;
        for chain in [ARRIVING, LEAVING] {
            let remove = |transaction: &mut Transaction| transaction.remove_chain(chain);
            ignore(libc::ENOENT, host.filter.commit(AF_INET, remove))?;
        }
        let socket = self.socket(host)?;
        let all: Vec<Step> = states(socket)?
            .into_iter()
            .map(|known| Step::Remove(known.state))
            .collect();
        take(socket, &all)?;
        // Last, as they tell that something is left.
        for (direction, port) in policies(socket)? {
            socket.request(&xfrm::remove_policy(direction, port))?;
        }
        Ok(())
    }

    /// Reads the kernel's encryption back; None when it has nothing of ours.
    pub fn dump(&mut self, host: &mut Host) -> Result<Option<EncryptionSnapshot>, SandboxError> {
        // A kernel without IPsec has none.
        let Ok(socket) = self.socket(host) else {
            return Ok(None);
        };
        let (states, policies) = (states(socket)?, policies(socket)?);
        if states.is_empty() && policies.is_empty() {
            return Ok(None);
        }
        let guarded = host.filter.has_rules(ARRIVING)? && host.filter.has_rules(LEAVING)?;
        let whole = self.applied.as_ref().filter(|wanted| {
            guarded
                && policies.len() == 2
                && policies.iter().all(|(_, port)| *port == wanted.port)
                && steps(&states, &wanted.states(), wanted.local).is_ok_and(|left| left.is_empty())
        });
        Ok(Some(whole.map(Wanted::snapshot).unwrap_or_default()))
    }

    /// The socket for IPsec, of the host's namespace.
    fn socket(&mut self, host: &Host) -> Result<&mut NetlinkSocket, SandboxError> {
        if self.socket.is_none() {
            let opened = namespace::inside(&host.namespace, NetlinkSocket::open_xfrm);
            self.socket = Some(opened.map_err(|error| explained(error.into()))?);
        }
        Ok(self.socket.as_mut().expect("it was opened"))
    }
}

/// Why this kernel cannot encrypt packets between nodes; None when it can. It is tried in a namespace of its own, and loads the kernel's modules.
pub fn problem() -> Option<String> {
    let secret = Secret::read(0, &"5".repeat(2 * keys::SECRET_BYTES)).expect("hexadecimal digits");
    let (from, to) = (Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(192, 0, 2, 2));
    let state = state(&secret, from, to);
    let tried = namespace::inside_new(|| {
        let refused = NetlinkSocket::open_xfrm()?
            .request(&xfrm::add_state(&state))
            .err();
        Ok(refused.map(|error| explained(error).to_string()))
    });
    tried.unwrap_or_else(|error| Some(explained(error.into()).to_string()))
}

/// The kernel's state for packets from one node to another.
fn state(secret: &Secret, from: Ipv4Addr, to: Ipv4Addr) -> State {
    State {
        from,
        to,
        number: secret.packet_number(from),
        key: secret.key(from, to),
    }
}

/// A refusal that says what the kernel lacks.
fn explained(error: NetlinkError) -> NetlinkError {
    let lacking = [
        libc::EPROTONOSUPPORT,
        libc::ENOSYS,
        libc::EAFNOSUPPORT,
        libc::ENOENT,
    ];
    if !lacking.contains(&error.errno) {
        return error;
    }
    NetlinkError {
        errno: error.errno,
        text: Some(
            "this kernel has no ESP with AES-GCM (CONFIG_INET_ESP, CONFIG_CRYPTO_GCM)".into(),
        ),
    }
}

/// Steps from the states that there are to the wanted ones.
fn steps(have: &[KnownState], want: &[State], local: Ipv4Addr) -> Result<Vec<Step>, String> {
    let known: HashMap<_, _> = have
        .iter()
        .map(|known| ((known.state.to, known.state.number), known))
        .collect();
    let mut wanted: HashMap<(Ipv4Addr, u32), &State> = HashMap::with_capacity(want.len());
    // For packets that arrive first.
    let mut added = [Vec::new(), Vec::new()];
    for state in want {
        let place = (state.to, state.number);
        if let Some(other) = wanted.insert(place, state) {
            return Err(format!(
                "packets of the nodes {} and {} cannot be told apart: their addresses differ in the first two bits alone; give one another address with --data-path-addr",
                other.from, state.from
            ));
        }
        let there = known.get(&place);
        if there.is_some_and(|there| is_good(there, state)) {
            continue;
        }
        let group = &mut added[usize::from(state.from == local)];
        group.extend(there.map(|there| Step::Remove(there.state.clone())));
        group.push(Step::Add(state.clone()));
    }
    let stale = |sends: bool| {
        have.iter()
            .filter(|known| !wanted.contains_key(&(known.state.to, known.state.number)))
            .filter(move |known| (known.state.from == local) == sends)
            .map(|known| Step::Remove(known.state.clone()))
    };
    let removed: Vec<Step> = stale(true).chain(stale(false)).collect();
    Ok(added.into_iter().flatten().chain(removed).collect())
}

fn is_good(known: &KnownState, wanted: &State) -> bool {
    let same_key = known.state.key == wanted.key || known.state.key.is_hidden();
    known.state.from == wanted.from && same_key && known.sent < SENT_MAX
}

fn take(socket: &mut NetlinkSocket, steps: &[Step]) -> Result<(), SandboxError> {
    let messages: Vec<_> = steps
        .iter()
        .map(|step| match step {
            Step::Add(state) => xfrm::add_state(state),
            Step::Remove(state) => xfrm::remove_state(state),
        })
        .collect();
    let outcomes = socket.batch(&messages)?;
    for (step, refused) in steps.iter().zip(outcomes) {
        match (step, refused) {
            // It is gone already.
            (Step::Remove(_), Some(error)) if error.is(libc::ESRCH) => {}
            (_, Some(error)) => return Err(explained(error).into()),
            (_, None) => {}
        }
    }
    Ok(())
}

fn states(socket: &mut NetlinkSocket) -> Result<Vec<KnownState>, NetlinkError> {
    socket.dump(&xfrm::all_states(), xfrm::read_state)
}

fn policies(socket: &mut NetlinkSocket) -> Result<Vec<(Direction, u16)>, NetlinkError> {
    socket.dump(&xfrm::all_policies(), xfrm::read_policy)
}

/// Chains that drop packets to the port which came or would leave unencrypted.
fn drop_plain(change: &mut Transaction, port: u16) {
    let to_port = |rule: Expressions| {
        rule.protocol(Protocol::Udp)
            .load(0, DESTINATION_PORT)
            .equals(0, &port.to_be_bytes())
    };
    change.hooked_chain(ARRIVING, ARRIVED);
    change.rule(ARRIVING, |rule| {
        to_port(rule)
            .meta(0, Meta::Decrypted)
            .equals(0, &[0])
            .verdict(NF_DROP)
    });
    change.hooked_chain(LEAVING, BEFORE_CONNECTIONS);
    change.rule(LEAVING, |rule| {
        to_port(rule)
            .to_be_encrypted(0)
            .equals(0, &[0])
            .verdict(NF_DROP)
    });
}
