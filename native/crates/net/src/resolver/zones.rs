//! Zones and clients: who may ask, and what the names mean, and the answer to one question. No I/O.

use super::packet::{
    CLASS_ANY, CLASS_IN, Code, Query, Record, TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_PTR, is_valid_name,
};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

/// Most names of one network.
pub const RECORDS_MAX: usize = 200_000;
/// Most networks that one node has tasks on.
pub const ZONES_MAX: usize = 10_000;
/// Most containers of one node that ask.
pub const CLIENTS_MAX: usize = 10_000;
/// Most servers that other names are asked of; more are ignored, as libc does.
pub const UPSTREAMS_MAX: usize = 3;
const DNS_PORT: u16 = 53;

/// Names of one network (ResolverZone of src/wire/native.ts).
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

/// One container that asks (ResolverClient of src/wire/native.ts).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientMessage {
    pub container_id: String,
    pub network_ids: Vec<String>,
    pub upstreams: Vec<String>,
    /// The upstreams are asked from the container's own namespace. Tables of earlier releases lack it.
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
    /// Address to the name that tells most about it.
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

/// Servers that may know a name which is not ours.
#[derive(Debug, PartialEq, Eq)]
pub struct Upstreams {
    /// Never empty.
    pub servers: Vec<SocketAddr>,
    /// Asked from the container's own namespace.
    pub inside: bool,
}

/// Treatment of a question.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    Reply { code: Code, records: Vec<Record> },
    Forward(Upstreams),
}

impl Zones {
    /// Puts a zone. A name that cannot be one is left out and told: it keeps no other from working.
    pub fn put_zone(&mut self, message: ZoneMessage) -> Result<Vec<String>, String> {
        if self.zones.len() >= ZONES_MAX && !self.zones.contains_key(&message.network_id) {
            return Err(format!("there are already {ZONES_MAX} zones, the limit"));
        }
        let (zone, left_out) = Zone::new(message)?;
        self.zones.insert(zone.message.network_id.clone(), zone);
        Ok(left_out)
    }

    /// Puts a client. A server that cannot be one is left out and told.
    pub fn put_client(&mut self, message: ClientMessage) -> Result<Vec<String>, String> {
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&message.container_id) {
            return Err(format!(
                "there are already {CLIENTS_MAX} clients, the limit"
            ));
        }
        let mut left_out = Vec::new();
        let upstreams = message
            .upstreams
            .iter()
            .filter_map(|text| upstream(text).map_err(|why| left_out.push(why)).ok())
            .take(UPSTREAMS_MAX)
            .collect();
        self.clients
            .insert(message.container_id.clone(), Client { message, upstreams });
        Ok(left_out)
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

    /// Answers a client's question from its networks, in their order. `random` spreads load over the addresses.
    pub fn answer(
        &self,
        container_id: &str,
        query: &Query,
        random: &mut impl FnMut() -> u32,
    ) -> Answer {
        let reply = |code, records| Answer::Reply { code, records };
        let Some(client) = self.clients.get(container_id) else {
            return reply(Code::Refused, Vec::new());
        };
        if query.class != CLASS_IN && query.class != CLASS_ANY {
            return reply(Code::NotImplemented, Vec::new());
        }
        if let Some(address) = query.reverse_address() {
            if let Some(name) = self.networks(client).find_map(|zone| zone.name_of(address)) {
                let wanted = matches!(query.kind, TYPE_PTR | TYPE_ANY);
                let records = wanted
                    .then_some(Record::Pointer {
                        name,
                        ttl_seconds: 0,
                    })
                    .into_iter()
                    .collect();
                return reply(Code::NoError, records);
            }
        } else if let Some(name) = self
            .networks(client)
            .find_map(|zone| zone.find(&query.name))
        {
            // Another type of a name that exists is an empty answer, not a missing name: a client that asks AAAA first must go on to A.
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
            return reply(Code::NoError, addresses.into_iter().map(record).collect());
        }
        if client.upstreams.is_empty() {
            // Without an upstream server, the resolver cannot know whether the name exists.
            reply(Code::ServerFailure, Vec::new())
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
        let mut best: HashMap<IpAddr, (bool, usize, Reverse<bool>, usize)> = HashMap::new();
        let mut left_out = Vec::new();
        let name_of = |of: &RecordMessage| of.name.trim_end_matches('.').to_ascii_lowercase();
        for (index, record) in message.records.iter().enumerate() {
            let name = name_of(record);
            if !is_valid_name(&name) {
                left_out.push(format!("{:?} is not a DNS name", record.name));
                continue;
            }
            let addresses: Vec<IpAddr> = record
                .addresses
                .iter()
                .filter_map(|text| {
                    text.parse()
                        .map_err(|_| left_out.push(format!("of {name}: {text:?} is no address")))
                        .ok()
                })
                .collect();
            for address in &addresses {
                // The name that tells most has the fewest addresses beside this one, and is not a list of tasks; the task's own comes before its aliases.
                let rank = (
                    name.starts_with("tasks."),
                    addresses.len(),
                    Reverse(is_task(&name)),
                    index,
                );
                best.entry(*address)
                    .and_modify(|held| *held = rank.min(*held))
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
        let reverse = best
            .into_iter()
            .map(|(address, (.., index))| (address, name_of(&message.records[index])))
            .collect();
        let zone = Self {
            message,
            network_name,
            names,
            reverse,
        };
        Ok((zone, left_out))
    }

    /// `name`, or `name.NETWORK`.
    fn find(&self, asked: &str) -> Option<&Name> {
        self.names.get(asked).or_else(|| {
            self.names
                .get(asked.strip_suffix(&self.network_name)?.strip_suffix('.')?)
        })
    }

    /// `name.NETWORK` of an address, when it can be written as a DNS name.
    fn name_of(&self, address: IpAddr) -> Option<String> {
        let name = self.reverse.get(&address)?;
        let full = format!("{name}.{}", self.network_name);
        Some(if is_valid_name(&full) {
            full
        } else {
            name.clone()
        })
    }
}

/// Whether a name is a task's: `SERVICE.SLOT.ID`, or `SERVICE.NODE.ID` of a global service.
fn is_task(name: &str) -> bool {
    const ID_DIGITS: usize = 25;
    let mut labels = name.rsplitn(3, '.');
    let id = labels.next().unwrap_or_default();
    id.len() == ID_DIGITS
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && labels.count() == 2
}

/// Reads an address of a name server, with or without a port: `192.0.2.1`, `192.0.2.1:53`, `2001:db8::1`, `[2001:db8::1]:53`.
fn upstream(text: &str) -> Result<SocketAddr, String> {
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
    use super::super::packet::{Parsed, parse};
    use super::*;

    fn query(name: &str, kind: u16) -> Query {
        let mut packet = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.').filter(|label| !label.is_empty()) {
            packet.push(label.len() as u8);
            packet.extend(label.bytes());
        }
        packet.extend([0, 0, kind as u8, 0, 1]);
        match parse(&packet) {
            Parsed::Query(query) => query,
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
        let mut directory = Zones::default();
        directory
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
        directory
            .put_zone(zone(
                "n2",
                "back",
                &[("web", &["10.0.2.2"]), ("db", &["10.0.2.9", "fd00::9"])],
            ))
            .unwrap();
        directory
            .put_client(client("a", &["n1", "n2"], &[]))
            .unwrap();
        directory
            .put_client(client("b", &["n2"], &["192.0.2.1", "192.0.2.2:5353"]))
            .unwrap();
        directory
    }

    fn ask(directory: &Zones, who: &str, name: &str, kind: u16) -> String {
        match directory.answer(who, &query(name, kind), &mut || 0) {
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
    fn questions_have_these_answers() {
        let directory = two_networks();
        for (who, name, kind, answer) in [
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
                ask(&directory, who, name, kind),
                answer,
                "{who} asks {name} {kind}"
            );
        }
    }

    #[test]
    fn a_zone_replaces_the_one_of_its_network() {
        let mut directory = two_networks();
        directory
            .put_zone(zone("n2", "back", &[("db", &["10.0.2.8"])]))
            .unwrap();
        assert_eq!(ask(&directory, "b", "db", 1), "NoError 10.0.2.8/5");
        assert!(directory.remove_zone("n2") && !directory.remove_zone("n2"));
    }

    #[test]
    fn wrong_values_are_left_out_and_told() {
        let mut directory = two_networks();
        let records = [
            ("db", &["10.0.2.300", "10.0.2.9"] as &[&str]),
            ("a..b", &["10.0.2.1"]),
            ("", &["10.0.2.1"]),
            ("web", &["10.0.2.2"]),
        ];
        let left_out = directory.put_zone(zone("n2", "back", &records)).unwrap();
        assert_eq!(
            left_out,
            [
                "of db: \"10.0.2.300\" is no address",
                "\"a..b\" is not a DNS name",
                "\"\" is not a DNS name"
            ]
        );
        let servers = ["dns.example", "2001:db8::1", "[2001:db8::1]:5353", "::1"];
        let left_out = directory
            .put_client(client("b", &["n2"], &servers))
            .unwrap();
        assert_eq!(left_out.len(), 1, "{left_out:?}");
        for (name, answer) in [
            ("db", "NoError 10.0.2.9/5"),
            ("web", "NoError 10.0.2.2/5"),
            (
                "else",
                "forward [2001:db8::1]:53 [2001:db8::1]:5353 [::1]:53",
            ),
        ] {
            assert_eq!(ask(&directory, "b", name, 1), answer);
        }
    }

    #[test]
    fn every_address_comes_first_sometimes() {
        let mut directory = Zones::default();
        directory
            .put_zone(zone(
                "n",
                "n",
                &[("web", &["10.0.0.1", "10.0.0.2", "10.0.0.3"])],
            ))
            .unwrap();
        directory.put_client(client("a", &["n"], &[])).unwrap();
        let mut counter = 0u32;
        let mut first = std::collections::BTreeSet::new();
        for _ in 0..60 {
            let answer = directory.answer("a", &query("web", 1), &mut || {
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
