//! Changes of our table in one namespace that the kernel makes all or none of. What is there already may be added again.

use super::constants as nf;
use super::expressions::Expressions;
use crate::netlink::constants::{AF_INET, AF_INET6, NLM_F_CREATE};
use crate::netlink::message::{Message, netfilter_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};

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

const fn pair(first: u32, second: u32) -> u32 {
    first << 6 | second
}

pub const COUNT: Kind = Kind {
    number: 4,
    bytes: 4,
};
pub const ADDRESS: Kind = Kind {
    number: 7,
    bytes: 4,
};
pub const ADDRESS_PAIR: Kind = Kind {
    number: pair(7, 7),
    bytes: 8,
};
pub const ADDRESS_PORT: Kind = Kind {
    number: pair(7, 13),
    bytes: 8,
};
pub const PROTOCOL_PORT: Kind = Kind {
    number: pair(12, 13),
    bytes: 8,
};
pub const PROTOCOL_PORT_ADDRESS: Kind = Kind {
    number: pair(pair(12, 13), 7),
    bytes: 12,
};
/// Protocol, port and IPv6 address.
pub const PROTOCOL_PORT_IPV6: Kind = Kind {
    number: pair(pair(12, 13), 8),
    bytes: 24,
};
pub const IPV6: Kind = Kind {
    number: 8,
    bytes: 16,
};
pub const IPV6_PAIR: Kind = Kind {
    number: pair(8, 8),
    bytes: 32,
};
pub const IPV6_PORT: Kind = Kind {
    number: pair(8, 13),
    bytes: 20,
};
pub const CHAIN: Kind = Kind {
    number: nf::NFT_DATA_VERDICT,
    bytes: 0,
};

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

/// Where a chain of its own accord sees packets.
#[derive(Debug, Clone, Copy)]
pub struct Hook {
    /// `nat` or `filter`.
    pub kind: &'static str,
    /// NF_INET_*.
    pub at: u32,
    pub priority: i32,
}

pub const BEFORE_ROUTING: Hook = Hook {
    kind: "nat",
    at: nf::NF_INET_PRE_ROUTING,
    priority: -100,
};
pub const FROM_THIS_MACHINE: Hook = Hook {
    kind: "nat",
    at: nf::NF_INET_LOCAL_OUT,
    priority: -100,
};
pub const AFTER_ROUTING: Hook = Hook {
    kind: "nat",
    at: nf::NF_INET_POST_ROUTING,
    priority: 100,
};
pub const FORWARDED: Hook = Hook {
    kind: "filter",
    at: nf::NF_INET_FORWARD,
    priority: 0,
};
/// Before connections are looked up, so that addresses are still those on the wire.
pub const ARRIVED: Hook = Hook {
    kind: "filter",
    at: nf::NF_INET_PRE_ROUTING,
    priority: -300,
};

/// Packets that arrive, once connections are known and before their addresses change.
pub const ARRIVED_ON_CONNECTION: Hook = Hook {
    kind: "filter",
    at: nf::NF_INET_PRE_ROUTING,
    priority: -150,
};
/// Packets that this machine sends, once connections are known and before their addresses change.
pub const AFTER_CONNECTIONS: Hook = Hook {
    kind: "filter",
    at: nf::NF_INET_LOCAL_OUT,
    priority: -150,
};
/// Packets that this machine sends, before connections are looked up.
pub const BEFORE_CONNECTIONS: Hook = Hook {
    kind: "filter",
    at: nf::NF_INET_LOCAL_OUT,
    priority: -300,
};

/// Messages of one transaction.
pub struct Transaction {
    /// AF_INET or AF_INET6.
    family: u8,
    messages: Vec<Message>,
    sets: u32,
}

impl Transaction {
    pub fn begin() -> Self {
        Self::of(AF_INET)
    }

    /// Of the table for IPv6.
    pub fn begin_ipv6() -> Self {
        Self::of(AF_INET6)
    }

    fn of(family: u8) -> Self {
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

    pub fn remove_table(&mut self) {
        self.push(nf::NFT_MSG_DELTABLE, |message| {
            message.string(nf::NFTA_TABLE_NAME, TABLE)
        });
    }

    /// A chain that others lead to.
    pub fn chain(&mut self, name: &str) {
        self.push(nf::NFT_MSG_NEWCHAIN, |message| {
            message
                .string(nf::NFTA_CHAIN_TABLE, TABLE)
                .string(nf::NFTA_CHAIN_NAME, name)
        });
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
    pub fn clear_chain(&mut self, name: &str) {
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
        let message = new(self.family, nf::NFT_MSG_NEWRULE, NLM_F_CREATE | APPEND)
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

    /// A map that lives as long as the one rule that looks into it; gives its name and identity for that rule.
    pub fn map_of_rule(&mut self, data: Kind, elements: Vec<Element>) -> (&'static str, u32) {
        const NAME: &str = "__map%d";
        let flags = nf::NFT_SET_ANONYMOUS | nf::NFT_SET_CONSTANT;
        let identity = self.add_set(NAME, flags, COUNT, Some(data));
        self.elements(nf::NFT_MSG_NEWSETELEM, NAME, Some(identity), &elements);
        (NAME, identity)
    }

    pub fn put(&mut self, set: &str, elements: &[Element]) {
        self.elements(nf::NFT_MSG_NEWSETELEM, set, None, elements);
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
            // Counts are in the machine's byte order; nft's `list` reads that here.
            if key.number == COUNT.number {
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
        self.messages.push(fill(new(self.family, kind, flags)));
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
    let length = u8::try_from(comment.len() + 1).expect("comments are names of interfaces");
    let mut bytes = vec![0, length];
    bytes.extend_from_slice(comment.as_bytes());
    bytes.push(0);
    bytes
}

fn new(family: u8, kind: u16, flags: u16) -> Message {
    Message::new(
        nf::SUBSYSTEM_NFTABLES << 8 | kind,
        flags,
        &netfilter_fixed(family, 0),
    )
}

fn batch(kind: u16) -> Message {
    Message::new(kind, 0, &netfilter_fixed(0, nf::SUBSYSTEM_NFTABLES))
}
