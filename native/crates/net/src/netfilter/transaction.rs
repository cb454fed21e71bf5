//! Builds atomic transactions on Shoal's nftables table in one namespace. Adding an object that
//! already exists is not an error.

use super::constants as nf;
use super::expressions::Expressions;
use crate::netlink::constants::NLM_F_CREATE;
use crate::netlink::message::{Message, netfilter_header};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::types::Address;
use std::net::Ipv4Addr;

/// The name of Shoal's table. It exists for IPv4, and for IPv6 if a network uses that.
pub const TABLE: &str = "shoal";
/// The maximum number of elements in one message, because an attribute is limited to 64 KiB.
const ELEMENTS_PER_MESSAGE: usize = 500;

/// The data type of a set's keys or values. It uses nft's type numbers, so that `nft list ruleset`
/// displays them correctly.
#[derive(Debug, Clone, Copy)]
pub struct DataType {
    number: u32,
    bytes: u32,
}

impl DataType {
    const fn new(number: u32, bytes: u32) -> Self {
        Self { number, bytes }
    }

    pub const fn address<A: Address>() -> Self {
        Self::new(if A::IS_IPV6 { 8 } else { 7 }, A::BITS as u32 / 8)
    }

    /// Returns the concatenation of two types.
    pub const fn and(self, next: Self) -> Self {
        // Each component takes six bits, and `next` may itself be a concatenation.
        let bits = (u32::BITS - next.number.leading_zeros()).div_ceil(6) * 6;
        Self::new(self.number << bits | next.number, self.bytes + next.bytes)
    }
}

pub const COUNT: DataType = DataType::new(4, 4);
pub const ADDRESS: DataType = DataType::address::<Ipv4Addr>();
pub const INTERFACE: DataType = DataType::new(41, 16);
/// A MAC address, padded to two registers.
pub const MAC: DataType = DataType::new(9, 8);
pub const PORT: DataType = DataType::new(13, 4);
/// A port that is not part of a concatenation, and therefore has no padding.
pub const SINGLE_PORT: DataType = DataType::new(13, 2);
pub const PROTOCOL_PORT: DataType = DataType::new(12, 4).and(PORT);
pub const CHAIN: DataType = DataType::new(nf::NFT_DATA_VERDICT, 0);

/// The value that a map associates with a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Data {
    None,
    Bytes(Vec<u8>),
    Chain(String),
}

/// An element of a set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Element {
    pub key: Vec<u8>,
    pub data: Data,
    /// The element's comment, as `nft` displays it.
    pub comment: Option<String>,
}

impl Element {
    pub fn new(key: impl Into<Vec<u8>>, data: Data) -> Self {
        Self {
            key: key.into(),
            data,
            comment: None,
        }
    }

    /// Returns the element's value as bytes, or an empty slice if it has none.
    pub fn value(&self) -> &[u8] {
        match &self.data {
            Data::Bytes(bytes) => bytes,
            Data::None | Data::Chain(_) => &[],
        }
    }
}

/// The netfilter hook that a base chain is attached to.
#[derive(Debug, Clone, Copy)]
pub struct Hook {
    /// `nat` or `filter`.
    pub kind: &'static str,
    /// The hook number, one of `NF_INET_*`.
    pub number: u32,
    pub priority: i32,
}

const fn hook(kind: &'static str, number: u32, priority: i32) -> Hook {
    Hook {
        kind,
        number,
        priority,
    }
}

pub const BEFORE_ROUTING: Hook = hook("nat", nf::NF_INET_PRE_ROUTING, -100);
pub const LOCAL_OUTPUT: Hook = hook("nat", nf::NF_INET_LOCAL_OUT, -100);
pub const AFTER_ROUTING: Hook = hook("nat", nf::NF_INET_POST_ROUTING, 100);
pub const LOCAL_INPUT: Hook = hook("filter", nf::NF_INET_LOCAL_IN, 0);
/// Frames that enter a bridge, before br_netfilter. Only for tables of the bridge family.
pub const BRIDGE_INBOUND: Hook = hook("filter", nf::NF_BR_PRE_ROUTING, -300);
pub const FORWARDED: Hook = hook("filter", nf::NF_INET_FORWARD, 0);
/// Inbound packets before connection tracking, with the addresses that they had on the wire.
pub const INBOUND_BEFORE_CONNTRACK: Hook = hook("filter", nf::NF_INET_PRE_ROUTING, -300);

/// Inbound packets after connection tracking and before NAT.
pub const INBOUND_AFTER_CONNTRACK: Hook = hook("filter", nf::NF_INET_PRE_ROUTING, -150);
/// Locally generated packets after connection tracking and before NAT.
pub const OUTBOUND_AFTER_CONNTRACK: Hook = hook("filter", nf::NF_INET_LOCAL_OUT, -150);
/// Locally generated packets before connection tracking.
pub const OUTBOUND_BEFORE_CONNTRACK: Hook = hook("filter", nf::NF_INET_LOCAL_OUT, -300);
/// Outbound packets after source NAT.
pub const OUTBOUND_AFTER_NAT: Hook = hook("filter", nf::NF_INET_POST_ROUTING, 200);

/// The messages of one transaction.
pub struct Transaction {
    /// The family of the table, such as AF_INET.
    family: u8,
    table: &'static str,
    messages: Vec<Message>,
    set_count: u32,
}

impl Transaction {
    pub(super) fn begin(family: u8, table: &'static str) -> Self {
        Self {
            family,
            table,
            messages: vec![batch_marker(nf::NFNL_MSG_BATCH_BEGIN)],
            set_count: 0,
        }
    }

    /// Sends the transaction to the kernel.
    pub fn commit(mut self, socket: &mut NetlinkSocket) -> Result<(), NetlinkError> {
        if self.messages.len() == 1 {
            return Ok(());
        }
        self.messages.push(batch_marker(nf::NFNL_MSG_BATCH_END));
        socket
            .transaction(&self.messages)
            .map_err(|(step, error)| NetlinkError {
                errno: error.errno,
                text: Some(format!(
                    "the kernel's packet filter refused step {step} of {}{}",
                    self.messages.len() - 2,
                    error
                        .text
                        .map(|text| format!(": {text}"))
                        .unwrap_or_default()
                )),
            })
    }

    pub fn table(&mut self) {
        let table = self.table;
        self.push(nf::NFT_MSG_NEWTABLE, |message| {
            message.string(nf::NFTA_TABLE_NAME, table)
        });
    }

    /// Removes the table with all of its contents.
    pub fn remove_table(&mut self) {
        let table = self.table;
        self.push(nf::NFT_MSG_DELTABLE, |message| {
            message.string(nf::NFTA_TABLE_NAME, table)
        });
    }

    /// Creates a regular chain, or flushes it if it exists.
    pub fn chain(&mut self, name: &str) {
        let table = self.table;
        self.push(nf::NFT_MSG_NEWCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, table)
                .string(nf::NFTA_CHAIN_NAME, name)
        });
        self.clear_chain(name);
    }

    /// Creates a base chain at a hook, or flushes it if it exists.
    pub fn base_chain(&mut self, name: &str, hook: Hook) {
        let table = self.table;
        self.push(nf::NFT_MSG_NEWCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, table)
                .string(nf::NFTA_CHAIN_NAME, name)
                .string(nf::NFTA_CHAIN_TYPE, hook.kind)
                .nest(nf::NFTA_CHAIN_HOOK, |data| {
                    data.be32(nf::NFTA_HOOK_HOOKNUM, hook.number)
                        .attribute(nf::NFTA_HOOK_PRIORITY, &hook.priority.to_be_bytes())
                })
        });
        self.clear_chain(name);
    }

    /// Removes all rules from a chain.
    fn clear_chain(&mut self, name: &str) {
        let table = self.table;
        self.push(nf::NFT_MSG_DELRULE, |message| {
            message
                .string(nf::NFTA_RULE_TABLE, table)
                .string(nf::NFTA_RULE_CHAIN, name)
        });
    }

    /// Removes a chain, which must no longer be referenced.
    pub fn remove_chain(&mut self, name: &str) {
        let table = self.table;
        self.clear_chain(name);
        self.push(nf::NFT_MSG_DELCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, table)
                .string(nf::NFTA_CHAIN_NAME, name)
        });
    }

    /// Appends a rule to a chain.
    pub fn rule(&mut self, chain: &str, build: impl FnOnce(Expressions) -> Expressions) {
        let table = self.table;
        const APPEND: u16 = 0x800;
        let message = self
            .message(nf::NFT_MSG_NEWRULE, NLM_F_CREATE | APPEND)
            .string(nf::NFTA_RULE_TABLE, table)
            .string(nf::NFTA_RULE_CHAIN, chain)
            .nest(nf::NFTA_RULE_EXPRESSIONS, |list| {
                Expressions::fill(list, build)
            });
        self.messages.push(message);
    }

    /// Creates a set, or a map if `data` is given. An existing one keeps its elements.
    pub fn set(&mut self, name: &str, key: DataType, data: Option<DataType>) {
        self.add_set(name, 0, key, data);
    }

    /// Creates a chain that distributes the new connections selected by `matcher` across the
    /// targets, round-robin. Each target is an address, followed by a port if `with_port` is set.
    pub fn round_robin<A: Address>(
        &mut self,
        chain: &str,
        targets: &[Vec<u8>],
        with_port: bool,
        matcher: impl Fn(Expressions) -> Expressions,
    ) {
        /// The name template for an anonymous map, which is deleted with the rule that uses it.
        const MAP: &str = "__map%d";
        self.chain(chain);
        let Ok(count @ 1..) = u32::try_from(targets.len()) else {
            return;
        };
        let address = DataType::address::<A>();
        let kind = if with_port {
            address.and(PORT)
        } else {
            address
        };
        let flags = nf::NFT_SET_ANONYMOUS | nf::NFT_SET_CONSTANT;
        let set_id = Some(self.add_set(MAP, flags, COUNT, Some(kind)));
        let numbered: Vec<_> = (0..count)
            .zip(targets)
            .map(|(index, target)| Element::new(index.to_ne_bytes(), Data::Bytes(target.clone())))
            .collect();
        self.elements(nf::NFT_MSG_NEWSETELEM, MAP, set_id, &numbered);
        self.rule(chain, |rule| {
            let rule = matcher(rule).count(0, count).map(MAP, set_id, 0);
            rule.redirect::<A>(with_port)
        });
        // Fall back to the first target, because a packet in flight while the chain is replaced
        // finds the old map empty.
        self.redirect_rule::<A>(chain, &targets[0], with_port, matcher);
    }

    /// Appends a rule that sends the new connections selected by `matcher` to one target.
    pub fn redirect_rule<A: Address>(
        &mut self,
        chain: &str,
        target: &[u8],
        with_port: bool,
        matcher: impl Fn(Expressions) -> Expressions,
    ) {
        self.rule(chain, |rule| {
            let (address, port) = target.split_at(usize::from(A::BITS / 8));
            let mut rule = matcher(rule).put(0, address);
            if with_port {
                rule = rule.put((A::BITS / 32).into(), &port[..2]);
            }
            rule.redirect::<A>(with_port)
        });
    }

    pub fn put(&mut self, set: &str, elements: &[Element]) {
        self.elements(nf::NFT_MSG_NEWSETELEM, set, None, elements);
    }

    /// Maps a key to a jump to a chain.
    pub fn put_jump(&mut self, map: &str, key: &[u8], chain: &str) {
        self.put(map, &[Element::new(key, Data::Chain(chain.to_owned()))]);
    }

    /// Removes elements, which must exist.
    pub fn remove(&mut self, set: &str, elements: &[Element]) {
        self.elements(nf::NFT_MSG_DELSETELEM, set, None, elements);
    }

    fn add_set(&mut self, name: &str, flags: u32, key: DataType, data: Option<DataType>) -> u32 {
        let table = self.table;
        self.set_count += 1;
        let set_id = self.set_count;
        self.push(nf::NFT_MSG_NEWSET, |message| {
            let map = if data.is_some() { nf::NFT_SET_MAP } else { 0 };
            let message = message
                .string(nf::NFTA_SET_TABLE, table)
                .string(nf::NFTA_SET_NAME, name)
                .be32(nf::NFTA_SET_FLAGS, flags | map)
                .be32(nf::NFTA_SET_KEY_TYPE, key.number)
                .be32(nf::NFTA_SET_KEY_LEN, key.bytes)
                .be32(nf::NFTA_SET_ID, set_id);
            let message = match data {
                Some(data) => message
                    .be32(nf::NFTA_SET_DATA_TYPE, data.number)
                    .be32(nf::NFTA_SET_DATA_LEN, data.bytes),
                None => message,
            };
            // This user data tells `nft list` that the keys (counters and interface names) are in
            // host byte order.
            if [COUNT.number, INTERFACE.number].contains(&key.number) {
                message.attribute(nf::NFTA_SET_USERDATA, &[0, 4, 1, 0, 0, 0])
            } else {
                message
            }
        });
        set_id
    }

    fn elements(&mut self, kind: u16, set: &str, set_id: Option<u32>, elements: &[Element]) {
        let table = self.table;
        for chunk in elements.chunks(ELEMENTS_PER_MESSAGE) {
            self.push(kind, |message| {
                let message = message
                    .string(nf::NFTA_SET_ELEM_LIST_TABLE, table)
                    .string(nf::NFTA_SET_ELEM_LIST_SET, set);
                let message = match set_id {
                    Some(set_id) => message.be32(nf::NFTA_SET_ELEM_LIST_SET_ID, set_id),
                    None => message,
                };
                message.nest(nf::NFTA_SET_ELEM_LIST_ELEMENTS, |list| {
                    chunk.iter().fold(list, add_element)
                })
            });
        }
    }

    fn push(&mut self, kind: u16, fill: impl FnOnce(Message) -> Message) {
        let flags = match kind {
            nf::NFT_MSG_NEWTABLE
            | nf::NFT_MSG_NEWCHAIN
            | nf::NFT_MSG_NEWSET
            | nf::NFT_MSG_NEWSETELEM => NLM_F_CREATE,
            _ => 0,
        };
        self.messages.push(fill(self.message(kind, flags)));
    }

    fn message(&self, kind: u16, flags: u16) -> Message {
        Message::netfilter(nf::SUBSYSTEM_NFTABLES, kind, flags, self.family)
    }
}

fn add_element(list: Message, element: &Element) -> Message {
    list.nest(nf::NFTA_LIST_ELEM, |item| {
        let item = item.nest(nf::NFTA_SET_ELEM_KEY, |key| {
            key.attribute(nf::NFTA_DATA_VALUE, &element.key)
        });
        let item = match &element.data {
            Data::None => item,
            Data::Bytes(bytes) => item.nest(nf::NFTA_SET_ELEM_DATA, |data| {
                data.attribute(nf::NFTA_DATA_VALUE, bytes)
            }),
            Data::Chain(name) => item.nest(nf::NFTA_SET_ELEM_DATA, |data| {
                data.nest(nf::NFTA_DATA_VERDICT, |verdict| {
                    verdict
                        .attribute(nf::NFTA_VERDICT_CODE, &nf::NFT_GOTO.to_be_bytes())
                        .string(nf::NFTA_VERDICT_CHAIN, name)
                })
            }),
        };
        match &element.comment {
            Some(comment) => item.attribute(nf::NFTA_SET_ELEM_USERDATA, &comment_bytes(comment)),
            None => item,
        }
    })
}

/// Encodes a comment as nft does: type, length including the NUL, and text.
fn comment_bytes(comment: &str) -> Vec<u8> {
    let length = u8::try_from(comment.len() + 1).expect("comments are short");
    let mut bytes = vec![0, length];
    bytes.extend_from_slice(comment.as_bytes());
    bytes.push(0);
    bytes
}

fn batch_marker(kind: u16) -> Message {
    Message::new(kind, 0, &netfilter_header(0, nf::SUBSYSTEM_NFTABLES))
}
