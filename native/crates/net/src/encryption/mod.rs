//! Encrypts VXLAN traffic between nodes, using IPsec in transport mode on one UDP port.
//!
//! Two policies, which apply to all peers, require encryption for every packet to that port. A
//! packet without a key is therefore dropped, never sent or accepted in plaintext. The packet
//! filter also drops plaintext packets, in case the policies are removed.

mod keys;
#[cfg(test)]
mod tests;
mod xfrm;

use crate::error::SandboxError;
use crate::host_filter;
use crate::mesh;
use crate::namespace;
use crate::netfilter::constants::NF_DROP;
use crate::netfilter::expressions::{DESTINATION_PORT, Expressions, Meta};
use crate::netfilter::transaction::{
    INBOUND_BEFORE_CONNTRACK, OUTBOUND_BEFORE_CONNTRACK, Transaction,
};
use crate::netlink::constants::AF_INET;
use crate::netlink::socket::{NetlinkError, NetlinkSocket, ignore};
use crate::operations::{EncryptionPut, Protocol};
use crate::types::Address;
use crate::uplink::Host;
use keys::Secret;
use serde::Serialize;
use std::collections::HashMap;
use std::net::Ipv4Addr;
use xfrm::{Direction, InstalledState, State};

/// The chains in Shoal's table that drop unencrypted packets.
const INBOUND_CHAIN: &str = "encrypted-arriving";
const OUTBOUND_CHAIN: &str = "encrypted-leaving";
/// The packet count after which an outbound state is recreated. The kernel expires a state after
/// 2^32 packets, and the states are checked often enough to act before that.
const SENT_PACKETS_MAX: u32 = 1 << 31;

/// The desired encryption configuration of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredEncryption {
    port: u16,
    local: Ipv4Addr,
    remotes: Vec<Ipv4Addr>,
    secrets: Vec<Secret>,
    /// The number of the secret used for sending. All secrets are accepted for receiving.
    sending: u32,
}

/// The encryption configuration in the kernel. It is empty if it differs from what this process
/// last applied.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct EncryptionSnapshot {
    pub port: u16,
    pub local: String,
    pub remotes: Vec<String>,
    /// The numbers of the secrets, without their values.
    pub secrets: Vec<u32>,
    pub sending: u32,
}

/// Manages the encryption between this node and its peers.
#[derive(Default)]
pub struct Encryption {
    socket: Option<NetlinkSocket>,
    applied: Option<DesiredEncryption>,
}

impl DesiredEncryption {
    /// Parses and validates the fields of an `EncryptionPut` operation.
    pub fn read(put: &EncryptionPut) -> Result<Self, String> {
        let sending = put.sending;
        let desired = Self {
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
        if desired
            .secrets
            .iter()
            .all(|secret| secret.number != sending)
        {
            return Err(format!(
                "the sending secret {sending} is not in the list of secrets"
            ));
        }
        Ok(desired)
    }

    /// Returns the desired IPsec states: for each peer, one outbound state and one inbound state
    /// per secret.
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

/// One change that moves the kernel's states toward the desired ones.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Add(State),
    Remove(State),
}

impl Encryption {
    /// Makes the kernel drop all unencrypted packets to the port.
    pub fn require_encryption(&mut self, host: &mut Host, port: u16) -> Result<(), SandboxError> {
        let socket = self.socket(host)?;
        let existing = policies(socket).map_err(explain_unsupported)?;
        for direction in [Direction::Inbound, Direction::Outbound] {
            let replace = existing.contains(&(direction, port));
            match socket.request(&xfrm::put_policy(direction, port, replace)) {
                Err(error) if error.has_errno(libc::EEXIST) => {
                    return Err(SandboxError::Conflict(format!(
                        "the host already has an IPsec policy for UDP port {port}; remove it, or use another --data-path-port"
                    )));
                }
                other => other.map_err(explain_unsupported)?,
            }
        }
        host.filter.change(host_filter::define_table, |change| {
            drop_unencrypted(change, port)
        })?;
        Ok(())
    }

    /// Reconciles the kernel's states with the desired ones. Inbound keys are added first and
    /// removed last, so that no packet is lost.
    pub fn put(&mut self, host: &mut Host, desired: DesiredEncryption) -> Result<(), SandboxError> {
        self.applied = None;
        self.require_encryption(host, desired.port)?;
        let socket = self.socket(host)?;
        let steps = steps(&states(socket)?, &desired.states(), desired.local)?;
        apply_steps(socket, &steps)?;
        for (direction, port) in policies(socket)? {
            if port != desired.port {
                socket.request(&xfrm::remove_policy(direction, port))?;
            }
        }
        self.applied = Some(desired);
        Ok(())
    }

    /// Removes all of Shoal's states, policies and chains. The port must no longer be used by any
    /// device.
    pub fn remove(&mut self, host: &mut Host) -> Result<(), SandboxError> {
        self.applied = None;
        for chain in [INBOUND_CHAIN, OUTBOUND_CHAIN] {
            let remove = |transaction: &mut Transaction| transaction.remove_chain(chain);
            ignore(libc::ENOENT, host.filter.commit(AF_INET, remove))?;
        }
        let socket = self.socket(host)?;
        let all: Vec<Step> = states(socket)?
            .into_iter()
            .map(|installed| Step::Remove(installed.state))
            .collect();
        apply_steps(socket, &all)?;
        // Remove the policies last, because their presence shows that the cleanup is incomplete.
        for (direction, port) in policies(socket)? {
            socket.request(&xfrm::remove_policy(direction, port))?;
        }
        Ok(())
    }

    /// Reads the configuration from the kernel. Returns `None` if it has none of Shoal's states or
    /// policies.
    pub fn dump(&mut self, host: &mut Host) -> Result<Option<EncryptionSnapshot>, SandboxError> {
        // A kernel without IPsec has nothing to report.
        let Ok(socket) = self.socket(host) else {
            return Ok(None);
        };
        let (states, policies) = (states(socket)?, policies(socket)?);
        if states.is_empty() && policies.is_empty() {
            return Ok(None);
        }
        let has_drop_rules =
            host.filter.has_rules(INBOUND_CHAIN)? && host.filter.has_rules(OUTBOUND_CHAIN)?;
        let verified_config = self.applied.as_ref().filter(|desired| {
            has_drop_rules
                && policies.len() == 2
                && policies.iter().all(|(_, port)| *port == desired.port)
                && steps(&states, &desired.states(), desired.local)
                    .is_ok_and(|remaining| remaining.is_empty())
        });
        Ok(Some(
            verified_config
                .map(DesiredEncryption::snapshot)
                .unwrap_or_default(),
        ))
    }

    /// Returns the XFRM socket in the host's namespace, opening it on first use.
    fn socket(&mut self, host: &Host) -> Result<&mut NetlinkSocket, SandboxError> {
        if self.socket.is_none() {
            let opened = namespace::inside(&host.namespace, NetlinkSocket::open_xfrm);
            self.socket = Some(opened.map_err(|error| explain_unsupported(error.into()))?);
        }
        Ok(self.socket.as_mut().expect("it was opened"))
    }
}

/// Returns why this kernel cannot encrypt traffic, or `None` if it can. The probe runs in a
/// temporary namespace and loads the required kernel modules.
pub fn problem() -> Option<String> {
    let secret = Secret::read(0, &"5".repeat(2 * keys::SECRET_BYTES)).expect("hexadecimal digits");
    let (from, to) = (Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(192, 0, 2, 2));
    let state = state(&secret, from, to);
    let probe_result = namespace::inside_new(|| {
        let rejection = NetlinkSocket::open_xfrm()?
            .request(&xfrm::add_state(&state))
            .err();
        Ok(rejection.map(|error| explain_unsupported(error).to_string()))
    });
    probe_result.unwrap_or_else(|error| Some(explain_unsupported(error.into()).to_string()))
}

/// Builds the IPsec state for packets from one node to another.
fn state(secret: &Secret, from: Ipv4Addr, to: Ipv4Addr) -> State {
    State {
        from,
        to,
        number: secret.spi(from),
        key: secret.key(from, to),
    }
}

/// Adds an explanation to an error that indicates missing kernel support.
fn explain_unsupported(error: NetlinkError) -> NetlinkError {
    let unsupported = [
        libc::EPROTONOSUPPORT,
        libc::ENOSYS,
        libc::EAFNOSUPPORT,
        libc::ENOENT,
    ];
    if !unsupported.contains(&error.errno) {
        return error;
    }
    NetlinkError {
        errno: error.errno,
        text: Some(
            "this kernel has no ESP with AES-GCM (CONFIG_INET_ESP, CONFIG_CRYPTO_GCM)".into(),
        ),
    }
}

/// Computes the steps that turn the current states into the desired ones.
fn steps(
    current: &[InstalledState],
    desired_states: &[State],
    local: Ipv4Addr,
) -> Result<Vec<Step>, String> {
    let installed: HashMap<_, _> = current
        .iter()
        .map(|installed| ((installed.state.to, installed.state.number), installed))
        .collect();
    let mut desired: HashMap<(Ipv4Addr, u32), &State> =
        HashMap::with_capacity(desired_states.len());
    // Inbound states are added before outbound states.
    let mut added = [Vec::new(), Vec::new()];
    for state in desired_states {
        let id = (state.to, state.number);
        if let Some(other) = desired.insert(id, state) {
            return Err(format!(
                "packets from the nodes {} and {} cannot be distinguished, because their addresses differ only in the first two bits; change one of them with --data-path-addr",
                other.from, state.from
            ));
        }
        let existing_state = installed.get(&id);
        if existing_state.is_some_and(|existing_state| is_up_to_date(existing_state, state)) {
            continue;
        }
        let group = &mut added[usize::from(state.from == local)];
        group.extend(
            existing_state.map(|existing_state| Step::Remove(existing_state.state.clone())),
        );
        group.push(Step::Add(state.clone()));
    }
    let stale = |outbound: bool| {
        current
            .iter()
            .filter(|installed| {
                !desired.contains_key(&(installed.state.to, installed.state.number))
            })
            .filter(move |installed| (installed.state.from == local) == outbound)
            .map(|installed| Step::Remove(installed.state.clone()))
    };
    let removed: Vec<Step> = stale(true).chain(stale(false)).collect();
    Ok(added.into_iter().flatten().chain(removed).collect())
}

fn is_up_to_date(installed: &InstalledState, desired: &State) -> bool {
    let same_key = installed.state.key == desired.key || installed.state.key.is_redacted();
    installed.state.from == desired.from && same_key && installed.sent < SENT_PACKETS_MAX
}

fn apply_steps(socket: &mut NetlinkSocket, steps: &[Step]) -> Result<(), SandboxError> {
    let messages: Vec<_> = steps
        .iter()
        .map(|step| match step {
            Step::Add(state) => xfrm::add_state(state),
            Step::Remove(state) => xfrm::remove_state(state),
        })
        .collect();
    let outcomes = socket.batch(&messages)?;
    for (step, rejection) in steps.iter().zip(outcomes) {
        match (step, rejection) {
            // The state has already been removed.
            (Step::Remove(_), Some(error)) if error.has_errno(libc::ESRCH) => {}
            (_, Some(error)) => return Err(explain_unsupported(error).into()),
            (_, None) => {}
        }
    }
    Ok(())
}

fn states(socket: &mut NetlinkSocket) -> Result<Vec<InstalledState>, NetlinkError> {
    socket.dump(&xfrm::all_states(), xfrm::read_state)
}

fn policies(socket: &mut NetlinkSocket) -> Result<Vec<(Direction, u16)>, NetlinkError> {
    socket.dump(&xfrm::all_policies(), xfrm::read_policy)
}

/// Adds chains that drop unencrypted inbound and outbound packets to the port. The mesh encrypts its
/// packets itself.
fn drop_unencrypted(change: &mut Transaction, port: u16) {
    let to_port = |rule: Expressions, interface| {
        rule.protocol(Protocol::Udp)
            .load(0, DESTINATION_PORT)
            .equals(0, &port.to_be_bytes())
            .meta(0, interface)
            .not_equals(0, mesh::DEVICE_PREFIX.as_bytes())
    };
    change.base_chain(INBOUND_CHAIN, INBOUND_BEFORE_CONNTRACK);
    change.rule(INBOUND_CHAIN, |rule| {
        to_port(rule, Meta::InputName)
            .meta(0, Meta::Decrypted)
            .equals(0, &[0])
            .verdict(NF_DROP)
    });
    change.base_chain(OUTBOUND_CHAIN, OUTBOUND_BEFORE_CONNTRACK);
    change.rule(OUTBOUND_CHAIN, |rule| {
        to_port(rule, Meta::OutputName)
            .load_ipsec_flag(0)
            .equals(0, &[0])
            .verdict(NF_DROP)
    });
}
