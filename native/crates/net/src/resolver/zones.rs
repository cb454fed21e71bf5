//! The resolver's tables of zones and clients, and the logic that answers a query from them. This
//! module does no I/O.

use super::packet::{
    CLASS_ANY, CLASS_IN, Query, Record, ResponseCode, TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_PTR,
    is_valid_name,
};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

/// The maximum number of names in one network.
pub const RECORDS_MAX: usize = 200_000;
/// The maximum number of networks on one node.
pub const ZONES_MAX: usize = 10_000;
/// The maximum number of client containers on one node.
pub const CLIENTS_MAX: usize = 10_000;
/// The maximum number of upstream servers per client. Additional ones are ignored, as in libc.
pub const UPSTREAMS_MAX: usize = 3;
const DNS_PORT: u16 = 53;

/// The names of one network (`ResolverZone` in src/wire/native.ts).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneMessage {
    pub network_id: String,
    pub network_name: String,
    pub records: Vec<RecordMessage>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecordMessage {
    pub name: String,
    pub addresses: Vec<String>,
    pub ttl_seconds: u32,
}

/// A container that uses the resolver (`ResolverClient` in src/wire/native.ts).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientMessage {
    pub container_id: String,
    pub network_ids: Vec<String>,
    pub upstreams: Vec<String>,
    /// Whether upstream queries are sent from the container's own namespace. Tables saved by older
    /// releases lack this field.
    #[serde(default)]
    pub inside: bool,
}

/// All zones and clients.
#[derive(Default)]
pub struct Zones {
    zones: BTreeMap<String, Zone>,
    clients: BTreeMap<String, Client>,
}

struct Zone {
    message: ZoneMessage,
    network_name: String,
    names: HashMap<String, Name>,
    /// The most specific name of each address, for reverse lookups.
    reverse: HashMap<IpAddr, String>,
}

struct Name {
    addresses: Vec<IpAddr>,
    ttl_seconds: u32,
}

struct Client {
    message: ClientMessage,
    upstreams: Vec<SocketAddr>,
}

/// The servers to forward a query to when the name is not in any zone.
#[derive(Debug, PartialEq, Eq)]
pub struct Upstreams {
    /// Never empty.
    pub servers: Vec<SocketAddr>,
    /// Whether to query them from the container's own namespace.
    pub inside: bool,
}

/// How to handle a query.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    Reply {
        code: ResponseCode,
        records: Vec<Record>,
    },
    Forward(Upstreams),
}

impl Zones {
    /// Adds or replaces a zone. Invalid entries are skipped so that the others still work, and a
    /// message is returned for each.
    pub fn put_zone(&mut self, message: ZoneMessage) -> Result<Vec<String>, String> {
        if self.zones.len() >= ZONES_MAX && !self.zones.contains_key(&message.network_id) {
            return Err(format!("the limit of {ZONES_MAX} zones has been reached"));
        }
        let (zone, skipped) = Zone::new(message)?;
        self.zones.insert(zone.message.network_id.clone(), zone);
        Ok(skipped)
    }

    /// Adds or replaces a client. Invalid upstream servers are skipped, and a message is returned
    /// for each.
    pub fn put_client(&mut self, message: ClientMessage) -> Result<Vec<String>, String> {
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&message.container_id) {
            return Err(format!(
                "the limit of {CLIENTS_MAX} clients has been reached"
            ));
        }
        let mut skipped = Vec::new();
        let upstreams = message
            .upstreams
            .iter()
            .filter_map(|text| {
                parse_upstream(text)
                    .map_err(|reason| skipped.push(reason))
                    .ok()
            })
            .take(UPSTREAMS_MAX)
            .collect();
        self.clients
            .insert(message.container_id.clone(), Client { message, upstreams });
        Ok(skipped)
    }

    pub fn remove_zone(&mut self, network_id: &str) -> bool {
        self.zones.remove(network_id).is_some()
    }

    pub fn remove_client(&mut self, container_id: &str) -> bool {
        self.clients.remove(container_id).is_some()
    }

    pub fn has_client(&self, container_id: &str) -> bool {
        self.clients.contains_key(container_id)
    }

    pub fn clients(&self) -> impl Iterator<Item = &ClientMessage> {
        self.clients.values().map(|client| &client.message)
    }

    pub fn zones(&self) -> impl Iterator<Item = &ZoneMessage> {
        self.zones.values().map(|zone| &zone.message)
    }

    /// Answers a query from the client's networks, searched in order. `random` shuffles the
    /// addresses to spread load.
    pub fn answer(
        &self,
        container_id: &str,
        query: &Query,
        random: &mut impl FnMut() -> u32,
    ) -> Answer {
        let reply = |code, records| Answer::Reply { code, records };
        let Some(client) = self.clients.get(container_id) else {
            return reply(ResponseCode::Refused, Vec::new());
        };
        if query.class != CLASS_IN && query.class != CLASS_ANY {
            return reply(ResponseCode::NotImplemented, Vec::new());
        }
        if let Some(address) = query.reverse_address() {
            if let Some(name) = self
                .networks(client)
                .find_map(|zone| zone.reverse_name(address))
            {
                let is_ptr_query = matches!(query.kind, TYPE_PTR | TYPE_ANY);
                let records = is_ptr_query
                    .then_some(Record::Pointer {
                        name,
                        ttl_seconds: 0,
                    })
                    .into_iter()
                    .collect();
                return reply(ResponseCode::NoError, records);
            }
        } else if let Some(name) = self
            .networks(client)
            .find_map(|zone| zone.find(&query.name))
        {
            // If the name exists without records of this type, return an empty answer rather than
            // NXDOMAIN. A client that queries AAAA first must still try A.
            let mut addresses = name.addresses.clone();
            addresses.retain(|address| match query.kind {
                TYPE_A => address.is_ipv4(),
                TYPE_AAAA => address.is_ipv6(),
                kind => kind == TYPE_ANY,
            });
            shuffle(&mut addresses, random);
            let record = |address| Record::Address {
                address,
                ttl_seconds: name.ttl_seconds,
            };
            return reply(
                ResponseCode::NoError,
                addresses.into_iter().map(record).collect(),
            );
        }
        if client.upstreams.is_empty() {
            // Without an upstream server, the resolver cannot know whether the name exists.
            reply(ResponseCode::ServerFailure, Vec::new())
        } else {
            Answer::Forward(Upstreams {
                servers: client.upstreams.clone(),
                inside: client.message.inside,
            })
        }
    }

    fn networks<'a>(&'a self, client: &'a Client) -> impl Iterator<Item = &'a Zone> {
        client
            .message
            .network_ids
            .iter()
            .filter_map(|id| self.zones.get(id))
    }
}

impl Zone {
    fn new(message: ZoneMessage) -> Result<(Self, Vec<String>), String> {
        if message.records.len() > RECORDS_MAX {
            return Err(format!(
                "zone {:?} has {} records, over the limit of {RECORDS_MAX}",
                message.network_id,
                message.records.len()
            ));
        }
        let network_name = message.network_name.to_ascii_lowercase();
        let mut names: HashMap<String, Name> = HashMap::with_capacity(message.records.len());
        let mut best_ranks: HashMap<IpAddr, (bool, usize, Reverse<bool>, usize)> = HashMap::new();
        let mut skipped = Vec::new();
        let normalized_name =
            |entry: &RecordMessage| entry.name.trim_end_matches('.').to_ascii_lowercase();
        for (index, record) in message.records.iter().enumerate() {
            let name = normalized_name(record);
            if !is_valid_name(&name) {
                skipped.push(format!("{:?} is not a DNS name", record.name));
                continue;
            }
            let addresses: Vec<IpAddr> = record
                .addresses
                .iter()
                .filter_map(|text| {
                    text.parse()
                        .map_err(|_| {
                            skipped.push(format!("{name}: {text:?} is not a valid address"))
                        })
                        .ok()
                })
                .collect();
            for address in &addresses {
                // Prefer names that are not task lists, then those with the fewest addresses, then
                // a task's own name over its aliases.
                let rank = (
                    name.starts_with("tasks."),
                    addresses.len(),
                    Reverse(is_task_name(&name)),
                    index,
                );
                best_ranks
                    .entry(*address)
                    .and_modify(|current| *current = rank.min(*current))
                    .or_insert(rank);
            }
            names.insert(
                name,
                Name {
                    addresses,
                    ttl_seconds: record.ttl_seconds,
                },
            );
        }
        let reverse = best_ranks
            .into_iter()
            .map(|(address, (.., index))| (address, normalized_name(&message.records[index])))
            .collect();
        let zone = Self {
            message,
            network_name,
            names,
            reverse,
        };
        Ok((zone, skipped))
    }

    /// Looks up `name` or `name.NETWORK`.
    fn find(&self, query_name: &str) -> Option<&Name> {
        self.names.get(query_name).or_else(|| {
            self.names.get(
                query_name
                    .strip_suffix(&self.network_name)?
                    .strip_suffix('.')?,
            )
        })
    }

    /// Returns the name of an address as `name.NETWORK`, or just `name` if that would not be a
    /// valid DNS name.
    fn reverse_name(&self, address: IpAddr) -> Option<String> {
        let name = self.reverse.get(&address)?;
        let qualified_name = format!("{name}.{}", self.network_name);
        Some(if is_valid_name(&qualified_name) {
            qualified_name
        } else {
            name.clone()
        })
    }
}

/// Returns whether a name is a task name: `SERVICE.SLOT.ID`, or `SERVICE.NODE.ID` for a global
/// service.
fn is_task_name(name: &str) -> bool {
    const ID_DIGITS: usize = 25;
    let mut labels = name.rsplitn(3, '.');
    let id = labels.next().unwrap_or_default();
    id.len() == ID_DIGITS
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && labels.count() == 2
}

/// Parses a name server address with an optional port: `192.0.2.1`, `192.0.2.1:53`, `2001:db8::1`
/// or `[2001:db8::1]:53`.
fn parse_upstream(text: &str) -> Result<SocketAddr, String> {
    text.parse()
        .map(|address: IpAddr| SocketAddr::new(address, DNS_PORT))
        .or_else(|_| text.parse())
        .map_err(|_| {
            format!(
                "{text:?} is not the address of a name server (write it as 192.0.2.1 or 2001:db8::1)"
            )
        })
}

fn shuffle(addresses: &mut [IpAddr], random: &mut impl FnMut() -> u32) {
    for last in (1..addresses.len()).rev() {
        addresses.swap(last, random() as usize % (last + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::super::packet::{ParseResult, parse};
    use super::*;

    fn query(name: &str, kind: u16) -> Query {
        let mut packet = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.').filter(|label| !label.is_empty()) {
            packet.push(label.len() as u8);
            packet.extend(label.bytes());
        }
        packet.extend([0, 0, kind as u8, 0, 1]);
        match parse(&packet) {
            ParseResult::Query(query) => query,
            other => panic!("{other:?}"),
        }
    }

    fn zone(id: &str, name: &str, records: &[(&str, &[&str])]) -> ZoneMessage {
        let record = |(name, addresses): &(&str, &[&str])| RecordMessage {
            name: (*name).into(),
            addresses: addresses.iter().map(|text| (*text).into()).collect(),
            ttl_seconds: 5,
        };
        ZoneMessage {
            network_id: id.into(),
            network_name: name.into(),
            records: records.iter().map(record).collect(),
        }
    }

    fn client(id: &str, networks: &[&str], upstreams: &[&str]) -> ClientMessage {
        let strings = |list: &[&str]| list.iter().map(|text| (*text).into()).collect();
        ClientMessage {
            container_id: id.into(),
            network_ids: strings(networks),
            upstreams: strings(upstreams),
            inside: false,
        }
    }

    fn two_networks() -> Zones {
        let mut tables = Zones::default();
        tables
            .put_zone(zone(
                "n1",
                "Front",
                &[
                    ("web", &["10.0.1.2"]),
                    ("tasks.web", &["10.0.1.3", "10.0.1.4"]),
                    ("alias", &["10.0.1.3"]),
                    ("web.1.k3j2m5n8p1q4r7s0t3u6v9w2x", &["10.0.1.3"]),
                    ("zalias", &["10.0.1.3"]),
                    ("empty", &[]),
                ],
            ))
            .unwrap();
        tables
            .put_zone(zone(
                "n2",
                "back",
                &[("web", &["10.0.2.2"]), ("db", &["10.0.2.9", "fd00::9"])],
            ))
            .unwrap();
        tables.put_client(client("a", &["n1", "n2"], &[])).unwrap();
        tables
            .put_client(client("b", &["n2"], &["192.0.2.1", "192.0.2.2:5353"]))
            .unwrap();
        tables
    }

    fn ask(tables: &Zones, client_id: &str, name: &str, kind: u16) -> String {
        match tables.answer(client_id, &query(name, kind), &mut || 0) {
            Answer::Forward(upstreams) => format!(
                "forward {}",
                upstreams
                    .servers
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" ")
            ),
            Answer::Reply { code, records } => {
                let mut texts: Vec<_> = records
                    .iter()
                    .map(|record| match record {
                        Record::Address {
                            address,
                            ttl_seconds,
                        } => format!("{address}/{ttl_seconds}"),
                        Record::Pointer { name, .. } => name.clone(),
                    })
                    .collect();
                texts.sort();
                format!("{code:?} {}", texts.join(" "))
                    .trim_end()
                    .to_owned()
            }
        }
    }

    #[test]
    fn queries_get_the_expected_answers() {
        let tables = two_networks();
        for (client_id, name, kind, answer) in [
            ("a", "web", 1, "NoError 10.0.1.2/5"),
            ("a", "WEB.", 1, "NoError 10.0.1.2/5"),
            ("a", "web.front", 1, "NoError 10.0.1.2/5"),
            ("a", "web.back", 1, "NoError 10.0.2.2/5"),
            ("a", "tasks.web.Front", 1, "NoError 10.0.1.3/5 10.0.1.4/5"),
            ("a", "alias", 1, "NoError 10.0.1.3/5"),
            ("a", "db", 1, "NoError 10.0.2.9/5"),
            ("a", "db", 255, "NoError 10.0.2.9/5 fd00::9/5"),
            ("a", "db", 28, "NoError fd00::9/5"),
            ("a", "alias", 28, "NoError"),
            ("a", "db", 65, "NoError"),
            ("a", "empty", 1, "NoError"),
            ("a", "db.front", 1, "ServerFailure"),
            ("a", "nobody", 1, "ServerFailure"),
            ("a", "front", 1, "ServerFailure"),
            ("a", "", 2, "ServerFailure"),
            (
                "a",
                "3.1.0.10.in-addr.arpa",
                12,
                "NoError web.1.k3j2m5n8p1q4r7s0t3u6v9w2x.front",
            ),
            ("a", "4.1.0.10.in-addr.arpa", 12, "NoError tasks.web.front"),
            ("a", "4.1.0.10.in-addr.arpa", 16, "NoError"),
            ("a", "9.9.9.9.in-addr.arpa", 12, "ServerFailure"),
            ("b", "web", 1, "NoError 10.0.2.2/5"),
            ("b", "tasks.web", 1, "forward 192.0.2.1:53 192.0.2.2:5353"),
            (
                "b",
                "3.1.0.10.in-addr.arpa",
                12,
                "forward 192.0.2.1:53 192.0.2.2:5353",
            ),
            ("gone", "web", 1, "Refused"),
        ] {
            assert_eq!(
                ask(&tables, client_id, name, kind),
                answer,
                "{client_id} asks {name} {kind}"
            );
        }
    }

    #[test]
    fn putting_a_zone_replaces_the_existing_one() {
        let mut tables = two_networks();
        tables
            .put_zone(zone("n2", "back", &[("db", &["10.0.2.8"])]))
            .unwrap();
        assert_eq!(ask(&tables, "b", "db", 1), "NoError 10.0.2.8/5");
        assert!(tables.remove_zone("n2") && !tables.remove_zone("n2"));
    }

    #[test]
    fn invalid_values_are_skipped_and_reported() {
        let mut tables = two_networks();
        let records = [
            ("db", &["10.0.2.300", "10.0.2.9"] as &[&str]),
            ("a..b", &["10.0.2.1"]),
            ("", &["10.0.2.1"]),
            ("web", &["10.0.2.2"]),
        ];
        let skipped = tables.put_zone(zone("n2", "back", &records)).unwrap();
        assert_eq!(
            skipped,
            [
                "db: \"10.0.2.300\" is not a valid address",
                "\"a..b\" is not a DNS name",
                "\"\" is not a DNS name"
            ]
        );
        let servers = ["dns.example", "2001:db8::1", "[2001:db8::1]:5353", "::1"];
        let skipped = tables.put_client(client("b", &["n2"], &servers)).unwrap();
        assert_eq!(skipped.len(), 1, "{skipped:?}");
        for (name, answer) in [
            ("db", "NoError 10.0.2.9/5"),
            ("web", "NoError 10.0.2.2/5"),
            (
                "else",
                "forward [2001:db8::1]:53 [2001:db8::1]:5353 [::1]:53",
            ),
        ] {
            assert_eq!(ask(&tables, "b", name, 1), answer);
        }
    }

    #[test]
    fn every_address_comes_first_sometimes() {
        let mut tables = Zones::default();
        tables
            .put_zone(zone(
                "n",
                "n",
                &[("web", &["10.0.0.1", "10.0.0.2", "10.0.0.3"])],
            ))
            .unwrap();
        tables.put_client(client("a", &["n"], &[])).unwrap();
        let mut counter = 0u32;
        let mut first = std::collections::BTreeSet::new();
        for _ in 0..60 {
            let answer = tables.answer("a", &query("web", 1), &mut || {
                counter = counter.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                counter >> 16
            });
            let Answer::Reply { records, .. } = answer else {
                panic!("forwarded")
            };
            assert_eq!(records.len(), 3);
            first.insert(format!("{:?}", records[0]));
        }
        assert_eq!(first.len(), 3);
    }
}
