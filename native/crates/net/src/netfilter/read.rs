//! Reads our table back from the kernel.

use super::constants as nf;
use super::transaction::{Data, Element, TABLE};
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::{AF_INET, AF_INET6};
use crate::netlink::message::{Message, netfilter_fixed};
use crate::netlink::socket::{NetlinkError, NetlinkSocket};

/// nfgenmsg stands before the attributes.
const FIXED_BYTES: usize = 4;

/// Whether our table is there.
pub fn has_table(socket: &mut NetlinkSocket) -> Result<bool, NetlinkError> {
    match socket.get(&get(AF_INET, nf::NFT_MSG_GETTABLE).string(nf::NFTA_TABLE_NAME, TABLE)) {
        Ok(_) => Ok(true),
        Err(error) if error.is(libc::ENOENT) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether a chain of our table has rules.
pub fn has_rules(socket: &mut NetlinkSocket, chain: &str) -> Result<bool, NetlinkError> {
    let request = get(AF_INET, nf::NFT_MSG_GETRULE)
        .string(nf::NFTA_RULE_TABLE, TABLE)
        .string(nf::NFTA_RULE_CHAIN, chain);
    Ok(!absent_is_empty(socket.dump(&request))?.is_empty())
}

/// The elements of a set; none when there is no such set.
pub fn elements(socket: &mut NetlinkSocket, set: &str) -> Result<Vec<Element>, NetlinkError> {
    elements_of(socket, AF_INET, set)
}

/// As `elements`, of our table for IPv6.
pub fn elements_ipv6(socket: &mut NetlinkSocket, set: &str) -> Result<Vec<Element>, NetlinkError> {
    elements_of(socket, AF_INET6, set)
}

fn elements_of(
    socket: &mut NetlinkSocket,
    family: u8,
    set: &str,
) -> Result<Vec<Element>, NetlinkError> {
    let request = get(family, nf::NFT_MSG_GETSETELEM)
        .string(nf::NFTA_SET_ELEM_LIST_TABLE, TABLE)
        .string(nf::NFTA_SET_ELEM_LIST_SET, set);
    let bodies = absent_is_empty(socket.dump(&request))?;
    Ok(bodies
        .iter()
        .filter_map(|body| attributes(body)?.nest(nf::NFTA_SET_ELEM_LIST_ELEMENTS))
        .flat_map(Attributes::into_iter)
        .filter_map(|(_, element)| read_element(Attributes::new(element)))
        .collect())
}

/// The sets that each chain's rules look into, by the chain's name.
pub fn lookups(socket: &mut NetlinkSocket) -> Result<Vec<(String, String)>, NetlinkError> {
    lookups_of(socket, AF_INET)
}

/// As `lookups`, of our table for IPv6.
pub fn lookups_ipv6(socket: &mut NetlinkSocket) -> Result<Vec<(String, String)>, NetlinkError> {
    lookups_of(socket, AF_INET6)
}

fn lookups_of(
    socket: &mut NetlinkSocket,
    family: u8,
) -> Result<Vec<(String, String)>, NetlinkError> {
    let request = get(family, nf::NFT_MSG_GETRULE).string(nf::NFTA_RULE_TABLE, TABLE);
    let bodies = absent_is_empty(socket.dump(&request))?;
    let mut found = Vec::new();
    for body in &bodies {
        let Some(rule) = attributes(body) else {
            continue;
        };
        let chain = rule.string(nf::NFTA_RULE_CHAIN);
        let expressions = rule.nest(nf::NFTA_RULE_EXPRESSIONS);
        if let (Some(chain), Some(expressions)) = (chain, expressions) {
            found.extend(
                expressions
                    .into_iter()
                    .map(|(_, expression)| Attributes::new(expression))
                    .filter(|expression| expression.string(nf::NFTA_EXPR_NAME) == Some("lookup"))
                    .filter_map(|expression| expression.nest(nf::NFTA_EXPR_DATA)?.string(1))
                    .map(|set| (chain.to_owned(), set.to_owned())),
            );
        }
    }
    Ok(found)
}

fn read_element(element: Attributes<'_>) -> Option<Element> {
    let key = element
        .nest(nf::NFTA_SET_ELEM_KEY)?
        .get(nf::NFTA_DATA_VALUE)?
        .to_vec();
    let data = element.nest(nf::NFTA_SET_ELEM_DATA);
    let chain = data
        .and_then(|data| data.nest(nf::NFTA_DATA_VERDICT))
        .and_then(|verdict| verdict.string(nf::NFTA_VERDICT_CHAIN));
    let bytes = data.and_then(|data| data.get(nf::NFTA_DATA_VALUE));
    let comment = element
        .get(nf::NFTA_SET_ELEM_USERDATA)
        .and_then(|bytes| bytes.get(2..)?.strip_suffix(&[0]))
        .and_then(|text| String::from_utf8(text.to_vec()).ok());
    Some(Element {
        key,
        data: match (chain, bytes) {
            (Some(chain), _) => Data::Chain(chain.to_owned()),
            (None, Some(bytes)) => Data::Bytes(bytes.to_vec()),
            (None, None) => Data::None,
        },
        comment,
    })
}

fn absent_is_empty(
    dumped: Result<Vec<Vec<u8>>, NetlinkError>,
) -> Result<Vec<Vec<u8>>, NetlinkError> {
    match dumped {
        Err(error) if error.is(libc::ENOENT) => Ok(Vec::new()),
        other => other,
    }
}

fn attributes(body: &[u8]) -> Option<Attributes<'_>> {
    body.get(FIXED_BYTES..).map(Attributes::new)
}

fn get(family: u8, kind: u16) -> Message {
    Message::new(
        nf::SUBSYSTEM_NFTABLES << 8 | kind,
        0,
        &netfilter_fixed(family, 0),
    )
}
