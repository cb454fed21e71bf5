//! Reads Shoal's nftables table from the kernel.

use super::Filter;
use super::constants as nf;
use super::transaction::{Data, Element};
use crate::netlink::attributes::Attributes;
use crate::netlink::constants::AF_INET;
use crate::netlink::message::Message;
use crate::netlink::socket::{NetlinkError, ignore};
use std::collections::HashMap;

/// The size of the nfgenmsg header that precedes the attributes.
const FIXED_BYTES: usize = 4;

impl Filter {
    /// Returns whether the IPv4 table exists.
    pub fn has_table(&mut self) -> Result<bool, NetlinkError> {
        let request = get(AF_INET, nf::NFT_MSG_GETTABLE).string(nf::NFTA_TABLE_NAME, self.table);
        ignore(libc::ENOENT, self.socket()?.get(&request).map(|_| true))
    }

    /// Returns whether a chain in the IPv4 table has rules.
    pub fn has_rules(&mut self, chain: &str) -> Result<bool, NetlinkError> {
        self.has_rules_in(AF_INET, chain)
    }

    /// Returns whether a chain in the table for this address family has rules.
    pub fn has_rules_in(&mut self, family: u8, chain: &str) -> Result<bool, NetlinkError> {
        let request = get(family, nf::NFT_MSG_GETRULE)
            .string(nf::NFTA_RULE_TABLE, self.table)
            .string(nf::NFTA_RULE_CHAIN, chain);
        let rules = self.socket()?.dump(&request, |_| Some(()));
        Ok(!ignore(libc::ENOENT, rules)?.is_empty())
    }

    /// Returns the elements of a set, or an empty list if the set does not exist.
    pub fn elements(&mut self, family: u8, set: &str) -> Result<Vec<Element>, NetlinkError> {
        let request = get(family, nf::NFT_MSG_GETSETELEM)
            .string(nf::NFTA_SET_ELEM_LIST_TABLE, self.table)
            .string(nf::NFTA_SET_ELEM_LIST_SET, set);
        let lists = self.socket()?.dump(&request, |body| {
            let list = attributes(body)?.nest(nf::NFTA_SET_ELEM_LIST_ELEMENTS)?;
            let read = |(_, element)| read_element(Attributes::new(element));
            Some(list.iter().filter_map(read).collect::<Vec<_>>())
        });
        Ok(ignore(libc::ENOENT, lists)?.into_iter().flatten().collect())
    }

    /// Returns the set's element with this key, as a list of zero or one elements.
    pub fn find(
        &mut self,
        family: u8,
        set: &str,
        key: &[u8],
    ) -> Result<Vec<Element>, NetlinkError> {
        let mut found = self.elements(family, set)?;
        found.retain(|element| element.key == key);
        Ok(found)
    }

    /// Returns, for each chain, the last set that its rules look up.
    pub fn lookups(&mut self, family: u8) -> Result<HashMap<String, String>, NetlinkError> {
        self.by_chain(family, "lookup", |lookups| {
            Some(lookups.last()?.string(1)?.to_owned())
        })
    }

    /// Returns, for each chain, the concatenated constants of its last rule that loads any.
    pub fn constants(&mut self, family: u8) -> Result<HashMap<String, Vec<u8>>, NetlinkError> {
        self.by_chain(family, "immediate", |loads| {
            let values = loads
                .iter()
                .filter_map(|load| load.nest(2)?.get(nf::NFTA_DATA_VALUE));
            Some(values.collect::<Vec<_>>().concat()).filter(|bytes| !bytes.is_empty())
        })
    }

    /// Reads the expressions of one kind in every rule. A later rule of a chain overrides an earlier one.
    fn by_chain<T>(
        &mut self,
        family: u8,
        kind: &str,
        read: impl Fn(Vec<Attributes<'_>>) -> Option<T>,
    ) -> Result<HashMap<String, T>, NetlinkError> {
        let request = get(family, nf::NFT_MSG_GETRULE).string(nf::NFTA_RULE_TABLE, self.table);
        let found = self.socket()?.dump(&request, |body| {
            let rule = attributes(body)?;
            let expressions = rule
                .nest(nf::NFTA_RULE_EXPRESSIONS)?
                .iter()
                .map(|(_, expression)| Attributes::new(expression))
                .filter(|expression| expression.string(nf::NFTA_EXPR_NAME) == Some(kind))
                .filter_map(|expression| expression.nest(nf::NFTA_EXPR_DATA));
            Some((
                rule.string(nf::NFTA_RULE_CHAIN)?.to_owned(),
                read(expressions.collect())?,
            ))
        });
        Ok(ignore(libc::ENOENT, found)?.into_iter().collect())
    }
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

fn attributes(body: &[u8]) -> Option<Attributes<'_>> {
    body.get(FIXED_BYTES..).map(Attributes::new)
}

fn get(family: u8, kind: u16) -> Message {
    Message::netfilter(nf::SUBSYSTEM_NFTABLES, kind, 0, family)
}
