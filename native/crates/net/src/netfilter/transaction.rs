//! Changes of our table in one namespace that the kernel makes all or none of. What is there already may be added again.

use super::constants as nf;
use super::expressions::Expressions;
use crate::netlink::constants::NLM_F_CREATE;
use crate::netlink::message::{Message, netfilter_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};
use crate::types::Address;
use std::net::Ipv4Addr;

/// Our table; there is one of IPv4 and, where a network has it, one of IPv6.
pub const TABLE: &str = "shoal";
/// Most elements in one message, whose attributes have 64 KiB.
const ELEMENTS_PER_MESSAGE: usize = 500;

/// Kinds of values in sets, by nft's own numbers, so that `nft list ruleset` shows them well.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    number: u32,
    bytes: u32,
}

impl Kind {
    const fn new(number: u32, bytes: u32) -> Self {
        Self { number, bytes }
    }

    pub const fn address<A: Address>() -> Self {
        Self::new(if A::IS_IPV6 { 8 } else { 7 }, A::BITS as u32 / 8)
    }

    /// The concatenation of two values.
    pub const fn and(self, next: Self) -> Self {
        Self::new(self.number << 6 | next.number, self.bytes + next.bytes)
    }
}

pub const COUNT: Kind = Kind::new(4, 4);
pub const ADDRESS: Kind = Kind::address::<Ipv4Addr>();
pub const INTERFACE: Kind = Kind::new(41, 16);
pub const PORT: Kind = Kind::new(13, 4);
pub const PROTOCOL_PORT: Kind = Kind::new(12, 4).and(PORT);
pub const CHAIN: Kind = Kind::new(nf::NFT_DATA_VERDICT, 0);

/// The value of a map's key.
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
    /// `comment` in nft's words.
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

    /// The value of a map's element; empty for any other.
    pub fn value(&self) -> &[u8] {
        match &self.data {
            Data::Bytes(bytes) => bytes,
            Data::None | Data::Chain(_) => &[],
        }
    }
}

/// Where a chain of its own accord sees packets.
#[derive(Debug, Clone, Copy)]
pub struct Hook {
    /// `nat` or `filter`.
    pub kind: &'static str,
    /// NF_INET_*.
    pub at: u32,
    pub priority: i32,
}

const fn hook(kind: &'static str, at: u32, priority: i32) -> Hook {
    Hook { kind, at, priority }
}

pub const BEFORE_ROUTING: Hook = hook("nat", nf::NF_INET_PRE_ROUTING, -100);
pub const FROM_THIS_MACHINE: Hook = hook("nat", nf::NF_INET_LOCAL_OUT, -100);
pub const AFTER_ROUTING: Hook = hook("nat", nf::NF_INET_POST_ROUTING, 100);
pub const FORWARDED: Hook = hook("filter", nf::NF_INET_FORWARD, 0);
/// Before connections are looked up, so that addresses are still those on the wire.
pub const ARRIVED: Hook = hook("filter", nf::NF_INET_PRE_ROUTING, -300);

/// Packets that arrive, once connections are known and before their addresses change.
pub const ARRIVED_ON_CONNECTION: Hook = hook("filter", nf::NF_INET_PRE_ROUTING, -150);
/// Packets that this machine sends, once connections are known and before their addresses change.
pub const AFTER_CONNECTIONS: Hook = hook("filter", nf::NF_INET_LOCAL_OUT, -150);
/// Packets that this machine sends, before connections are looked up.
pub const BEFORE_CONNECTIONS: Hook = hook("filter", nf::NF_INET_LOCAL_OUT, -300);

/// Messages of one transaction.
pub struct Transaction {
    /// AF_INET or AF_INET6.
    family: u8,
    messages: Vec<Message>,
    sets: u32,
}

impl Transaction {
    pub(super) fn begin(family: u8) -> Self {
        Self {
            family,
            messages: vec![batch(nf::NFNL_MSG_BATCH_BEGIN)],
            sets: 0,
        }
    }

    /// Makes the changes.
    pub fn commit(mut self, socket: &mut NetlinkSocket) -> Result<(), NetlinkError> {
        if self.messages.len() == 1 {
            return Ok(());
        }
        self.messages.push(batch(nf::NFNL_MSG_BATCH_END));
        socket
            .transaction(&self.messages)
            .map_err(|(place, error)| NetlinkError {
                errno: error.errno,
                text: Some(format!(
                    "the kernel's packet filter refused step {place} of {}{}",
                    self.messages.len() - 2,
                    error
                        .text
                        .map(|text| format!(": {text}"))
                        .unwrap_or_default()
                )),
            })
    }

    pub fn table(&mut self) {
        self.push(nf::NFT_MSG_NEWTABLE, |message| {
            message.string(nf::NFTA_TABLE_NAME, TABLE)
        });
    }

    /// A chain that others lead to, without rules.
    pub fn chain(&mut self, name: &str) {
        self.push(nf::NFT_MSG_NEWCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, TABLE)
                .string(nf::NFTA_CHAIN_NAME, name)
        });
        self.clear_chain(name);
    }

    /// A chain that sees packets at a hook, without rules.
    pub fn hooked_chain(&mut self, name: &str, hook: Hook) {
        self.push(nf::NFT_MSG_NEWCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, TABLE)
                .string(nf::NFTA_CHAIN_NAME, name)
                .string(nf::NFTA_CHAIN_TYPE, hook.kind)
                .nest(nf::NFTA_CHAIN_HOOK, |data| {
                    data.be32(nf::NFTA_HOOK_HOOKNUM, hook.at)
                        .attribute(nf::NFTA_HOOK_PRIORITY, &hook.priority.to_be_bytes())
                })
        });
        self.clear_chain(name);
    }

    /// Takes the rules out of a chain.
    fn clear_chain(&mut self, name: &str) {
        self.push(nf::NFT_MSG_DELRULE, |message| {
            message
                .string(nf::NFTA_RULE_TABLE, TABLE)
                .string(nf::NFTA_RULE_CHAIN, name)
        });
    }

    /// Removes a chain that nothing leads to any more.
    pub fn remove_chain(&mut self, name: &str) {
        self.clear_chain(name);
        self.push(nf::NFT_MSG_DELCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, TABLE)
                .string(nf::NFTA_CHAIN_NAME, name)
        });
    }

    /// Appends a rule to a chain.
    pub fn rule(&mut self, chain: &str, build: impl FnOnce(Expressions) -> Expressions) {
        const APPEND: u16 = 0x800;
        let message = self
            .message(nf::NFT_MSG_NEWRULE, NLM_F_CREATE | APPEND)
            .string(nf::NFTA_RULE_TABLE, TABLE)
            .string(nf::NFTA_RULE_CHAIN, chain)
            .nest(nf::NFTA_RULE_EXPRESSIONS, |list| {
                Expressions::fill(list, build)
            });
        self.messages.push(message);
    }

    /// A set, or with `data` a map, that keeps its elements.
    pub fn set(&mut self, name: &str, key: Kind, data: Option<Kind>) {
        self.add_set(name, 0, key, data);
    }

    /// Makes a chain that sends the new connections which `wanted` lets pass to the targets in turn. A target is an address, and `with_port` a port.
    pub fn round_robin<A: Address>(
        &mut self,
        chain: &str,
        targets: &[Vec<u8>],
        with_port: bool,
        wanted: impl Fn(Expressions) -> Expressions,
    ) {
        /// A map that lives as long as the one rule that looks into it.
        const MAP: &str = "__map%d";
        self.chain(chain);
        let Ok(count @ 1..) = u32::try_from(targets.len()) else {
            return;
        };
        let address = Kind::address::<A>();
        let kind = if with_port {
            address.and(PORT)
        } else {
            address
        };
        let flags = nf::NFT_SET_ANONYMOUS | nf::NFT_SET_CONSTANT;
        let identity = Some(self.add_set(MAP, flags, COUNT, Some(kind)));
        let numbered: Vec<_> = (0..count)
            .zip(targets)
            .map(|(at, target)| Element::new(at.to_ne_bytes(), Data::Bytes(target.clone())))
            .collect();
        self.elements(nf::NFT_MSG_NEWSETELEM, MAP, identity, &numbered);
        self.rule(chain, |rule| {
            let rule = wanted(rule).count(0, count).map(MAP, identity, 0);
            rule.redirect::<A>(with_port)
        });
        // A packet that is under way while this chain is replaced no longer finds anything in the map.
        self.redirect_rule::<A>(chain, &targets[0], with_port, wanted);
    }

    /// Appends a rule that sends the new connections which `wanted` matches to one target.
    pub fn redirect_rule<A: Address>(
        &mut self,
        chain: &str,
        target: &[u8],
        with_port: bool,
        wanted: impl Fn(Expressions) -> Expressions,
    ) {
        self.rule(chain, |rule| {
            let (address, port) = target.split_at(usize::from(A::BITS / 8));
            let mut rule = wanted(rule).put(0, address);
            if with_port {
                rule = rule.put((A::BITS / 32).into(), &port[..2]);
            }
            rule.redirect::<A>(with_port)
        });
    }

    pub fn put(&mut self, set: &str, elements: &[Element]) {
        self.elements(nf::NFT_MSG_NEWSETELEM, set, None, elements);
    }

    /// Has a key of a map lead to a chain.
    pub fn put_jump(&mut self, map: &str, key: &[u8], chain: &str) {
        self.put(map, &[Element::new(key, Data::Chain(chain.to_owned()))]);
    }

    /// Removes elements, which must be there.
    pub fn remove(&mut self, set: &str, elements: &[Element]) {
        self.elements(nf::NFT_MSG_DELSETELEM, set, None, elements);
    }

    fn add_set(&mut self, name: &str, flags: u32, key: Kind, data: Option<Kind>) -> u32 {
        self.sets += 1;
        let identity = self.sets;
        self.push(nf::NFT_MSG_NEWSET, |message| {
            let map = if data.is_some() { nf::NFT_SET_MAP } else { 0 };
            let message = message
                .string(nf::NFTA_SET_TABLE, TABLE)
                .string(nf::NFTA_SET_NAME, name)
                .be32(nf::NFTA_SET_FLAGS, flags | map)
                .be32(nf::NFTA_SET_KEY_TYPE, key.number)
                .be32(nf::NFTA_SET_KEY_LEN, key.bytes)
                .be32(nf::NFTA_SET_ID, identity);
            let message = match data {
                Some(data) => message
                    .be32(nf::NFTA_SET_DATA_TYPE, data.number)
                    .be32(nf::NFTA_SET_DATA_LEN, data.bytes),
                None => message,
            };
            // Counts and interface names are in the machine's byte order; nft's `list` reads that here.
            if [COUNT.number, INTERFACE.number].contains(&key.number) {
                message.attribute(nf::NFTA_SET_USERDATA, &[0, 4, 1, 0, 0, 0])
            } else {
                message
            }
        });
        identity
    }

    fn elements(&mut self, kind: u16, set: &str, identity: Option<u32>, elements: &[Element]) {
        for part in elements.chunks(ELEMENTS_PER_MESSAGE) {
            self.push(kind, |message| {
                let message = message
                    .string(nf::NFTA_SET_ELEM_LIST_TABLE, TABLE)
                    .string(nf::NFTA_SET_ELEM_LIST_SET, set);
                let message = match identity {
                    Some(identity) => message.be32(nf::NFTA_SET_ELEM_LIST_SET_ID, identity),
                    None => message,
                };
                message.nest(nf::NFTA_SET_ELEM_LIST_ELEMENTS, |list| {
                    part.iter().fold(list, add_element)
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

/// nft's way to write a comment: its type, its length with the NUL, its text.
fn comment_bytes(comment: &str) -> Vec<u8> {
    let length = u8::try_from(comment.len() + 1).expect("comments are short");
    let mut bytes = vec![0, length];
    bytes.extend_from_slice(comment.as_bytes());
    bytes.push(0);
    bytes
}

fn batch(kind: u16) -> Message {
    Message::new(kind, 0, &netfilter_fixed(0, nf::SUBSYSTEM_NFTABLES))
}
