//! The subset of the DNS message format that the container resolver needs (RFC 1035, RFC 6891).
//! Parsing is bounds-checked and never follows compression pointers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The maximum size of a UDP response without EDNS.
pub const PLAIN_UDP_BYTES_MAX: usize = 512;
/// The maximum size of a UDP response, whatever the client advertises. It fits through the loopback
/// device unfragmented.
pub const EDNS_UDP_BYTES_MAX: usize = 4096;
/// The maximum size of a message over TCP.
pub const MESSAGE_BYTES_MAX: usize = 65_535;
/// The maximum length of a name in wire format.
const NAME_BYTES_MAX: usize = 255;
const HEADER_BYTES: usize = 12;

pub const TYPE_A: u16 = 1;
pub const TYPE_PTR: u16 = 12;
pub const TYPE_AAAA: u16 = 28;
pub const TYPE_OPT: u16 = 41;
pub const TYPE_ANY: u16 = 255;
pub const CLASS_IN: u16 = 1;
pub const CLASS_ANY: u16 = 255;

const FLAG_RESPONSE: u16 = 0x8000;
const FLAG_AUTHORITATIVE: u16 = 0x0400;
const FLAG_TRUNCATED: u16 = 0x0200;
const FLAG_RECURSION_DESIRED: u16 = 0x0100;
const FLAG_RECURSION_AVAILABLE: u16 = 0x0080;
const OPCODE_MASK: u16 = 0x7800;

/// DNS response codes. `BadVersion` is an extended code (BADVERS).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResponseCode {
    NoError = 0,
    FormatError = 1,
    ServerFailure = 2,
    NoSuchName = 3,
    NotImplemented = 4,
    Refused = 5,
    BadVersion = 16,
}

impl ResponseCode {
    pub fn number(self) -> u16 {
        self as u16
    }
}

/// A parsed DNS query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    pub id: u16,
    flags: u16,
    /// The name in lowercase, without a trailing dot, and empty for the root. Bytes other than
    /// letters, digits, `-` and `_` are escaped as `\DDD`, so that a dot inside a label is not read
    /// as a separator.
    pub name: String,
    pub kind: u16,
    pub class: u16,
    /// The raw question section, which the response repeats with its original case.
    question: Vec<u8>,
    edns: Option<Edns>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Edns {
    udp_bytes: usize,
    version: u8,
}

/// The result of parsing a packet.
#[derive(Debug, PartialEq, Eq)]
pub enum ParseResult {
    Query(Query),
    /// The query is invalid. Send this error response.
    Refuse(Vec<u8>),
    /// Send nothing, because the packet is shorter than a header or is itself a response.
    Drop,
}

/// A resource record in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    Address { address: IpAddr, ttl_seconds: u32 },
    Pointer { name: String, ttl_seconds: u32 },
}

/// Parses a query packet.
pub fn parse(packet: &[u8]) -> ParseResult {
    let Some(header) = packet.get(..HEADER_BYTES) else {
        return ParseResult::Drop;
    };
    let field = |offset: usize| u16::from_be_bytes([header[offset], header[offset + 1]]);
    let (id, flags) = (field(0), field(2));
    if flags & FLAG_RESPONSE != 0 {
        return ParseResult::Drop;
    }
    let refuse = |code| ParseResult::Refuse(header_only_response(id, flags, code));
    if flags & OPCODE_MASK != 0 {
        return refuse(ResponseCode::NotImplemented);
    }
    if field(4) != 1 {
        return refuse(ResponseCode::FormatError);
    }
    let records = usize::from(field(6)) + usize::from(field(8)) + usize::from(field(10));
    match read_question(packet, id, flags, records) {
        None => refuse(ResponseCode::FormatError),
        Some(query) if query.edns.is_some_and(|edns| edns.version != 0) => {
            ParseResult::Refuse(query.answer(ResponseCode::BadVersion, &[], MESSAGE_BYTES_MAX))
        }
        Some(query) => ParseResult::Query(query),
    }
}

impl Query {
    /// Returns the maximum UDP response size for this client.
    pub fn udp_bytes_max(&self) -> usize {
        self.edns.map_or(PLAIN_UDP_BYTES_MAX, |edns| {
            edns.udp_bytes
                .clamp(PLAIN_UDP_BYTES_MAX, EDNS_UDP_BYTES_MAX)
        })
    }

    /// Builds the response with as many records as fit in `bytes_max`, and sets the TC bit if some
    /// do not.
    pub fn answer(&self, code: ResponseCode, records: &[Record], bytes_max: usize) -> Vec<u8> {
        let mut flags = FLAG_RESPONSE
            | FLAG_RECURSION_AVAILABLE
            | (self.flags & FLAG_RECURSION_DESIRED)
            | (code.number() & 0xf);
        if matches!(code, ResponseCode::NoError | ResponseCode::NoSuchName) {
            flags |= FLAG_AUTHORITATIVE;
        }
        let opt = self.edns.map(|_| opt_record(code));
        let records_max_len = bytes_max - opt.as_ref().map_or(0, Vec::len);
        let mut bytes = Vec::with_capacity(PLAIN_UDP_BYTES_MAX);
        bytes.extend_from_slice(&self.id.to_be_bytes());
        bytes.extend_from_slice(&[0; HEADER_BYTES - 2]);
        bytes.extend_from_slice(&self.question);
        let mut count: u16 = 0;
        for record in records {
            let start = bytes.len();
            record.write(&mut bytes);
            if bytes.len() > records_max_len || count == u16::MAX {
                bytes.truncate(start);
                flags |= FLAG_TRUNCATED;
                break;
            }
            count += 1;
        }
        bytes[2..4].copy_from_slice(&flags.to_be_bytes());
        bytes[4..6].copy_from_slice(&1u16.to_be_bytes());
        bytes[6..8].copy_from_slice(&count.to_be_bytes());
        bytes[10..12].copy_from_slice(&u16::from(opt.is_some()).to_be_bytes());
        bytes.extend(opt.into_iter().flatten());
        bytes
    }

    /// Builds the SERVFAIL response for when no upstream server answers.
    pub fn failure_response(&self) -> Vec<u8> {
        self.answer(ResponseCode::ServerFailure, &[], MESSAGE_BYTES_MAX)
    }

    /// Returns the address in a reverse lookup: `4.3.2.1.in-addr.arpa`, or 32 hexadecimal digits
    /// followed by `ip6.arpa`.
    pub fn reverse_address(&self) -> Option<IpAddr> {
        if let Some(digits) = self.name.strip_suffix(".ip6.arpa") {
            let mut bits = 0;
            for (offset, digit) in digits.split('.').enumerate() {
                let value = u128::from_str_radix(digit, 16).ok()?;
                if offset > 31 || digit.len() != 1 {
                    return None;
                }
                bits |= value << (4 * offset);
            }
            return (digits.len() == 63).then(|| Ipv6Addr::from_bits(bits).into());
        }
        let reversed: Ipv4Addr = self.name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
        let [a, b, c, d] = reversed.octets();
        Some(Ipv4Addr::new(d, c, b, a).into())
    }

    /// Returns a copy of the query with a new ID, to send to an upstream server. EDNS is preserved.
    pub fn forward(&self, packet: &[u8], id: u16) -> Vec<u8> {
        let mut forwarded = packet.to_vec();
        forwarded[..2].copy_from_slice(&id.to_be_bytes());
        forwarded
    }

    /// Checks that an upstream packet is the response to this query, which was forwarded with the
    /// ID `id`. Returns the packet with the client's original ID restored.
    pub fn accept(&self, packet: &[u8], id: u16) -> Option<Vec<u8>> {
        let header = packet.get(..HEADER_BYTES)?;
        let flags = u16::from_be_bytes([header[2], header[3]]);
        if header[..2] != id.to_be_bytes() || flags & FLAG_RESPONSE == 0 {
            return None;
        }
        let questions = u16::from_be_bytes([header[4], header[5]]);
        let is_same_question = packet
            .get(HEADER_BYTES..HEADER_BYTES + self.question.len())
            .is_some_and(|question| question.eq_ignore_ascii_case(&self.question));
        // An error response may omit the question.
        if !(is_same_question && questions == 1 || questions == 0 && flags & 0xf != 0) {
            return None;
        }
        let mut answer = packet.to_vec();
        answer[..2].copy_from_slice(&self.id.to_be_bytes());
        Some(answer)
    }
}

impl Record {
    fn write(&self, out: &mut Vec<u8>) {
        // The owner name is a pointer to the question's name, which follows the header.
        out.extend_from_slice(&[0xc0, HEADER_BYTES as u8]);
        let (kind, ttl_seconds, data) = match self {
            Self::Address {
                address,
                ttl_seconds,
            } => match address {
                IpAddr::V4(address) => (TYPE_A, ttl_seconds, address.octets().to_vec()),
                IpAddr::V6(address) => (TYPE_AAAA, ttl_seconds, address.octets().to_vec()),
            },
            Self::Pointer { name, ttl_seconds } => (TYPE_PTR, ttl_seconds, wire_name(name)),
        };
        out.extend_from_slice(&kind.to_be_bytes());
        out.extend_from_slice(&CLASS_IN.to_be_bytes());
        out.extend_from_slice(&ttl_seconds.to_be_bytes());
        out.extend_from_slice(
            &u16::try_from(data.len())
                .expect("names and addresses are short")
                .to_be_bytes(),
        );
        out.extend_from_slice(&data);
    }
}

/// Returns whether a name can be encoded: labels of 1 to 63 bytes, and at most 253 bytes in total.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX - 2 && name.split('.').all(|label| (1..=63).contains(&label.len()))
}

/// Encodes a name for which `is_valid_name` holds.
pub fn wire_name(name: &str) -> Vec<u8> {
    let mut wire = Vec::with_capacity(name.len() + 2);
    for label in name.split('.').filter(|label| !label.is_empty()) {
        wire.push(u8::try_from(label.len()).expect("names are validated on input"));
        wire.extend_from_slice(label.as_bytes());
    }
    wire.push(0);
    wire
}

/// Builds a response with only a header, for a query whose question could not be parsed.
fn header_only_response(id: u16, flags: u16, code: ResponseCode) -> Vec<u8> {
    let flags = FLAG_RESPONSE
        | FLAG_RECURSION_AVAILABLE
        | (flags & (OPCODE_MASK | FLAG_RECURSION_DESIRED))
        | code.number();
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[..2].copy_from_slice(&id.to_be_bytes());
    bytes[2..4].copy_from_slice(&flags.to_be_bytes());
    bytes
}

fn opt_record(code: ResponseCode) -> Vec<u8> {
    let mut record = vec![0];
    record.extend_from_slice(&TYPE_OPT.to_be_bytes());
    record.extend_from_slice(&(EDNS_UDP_BYTES_MAX as u16).to_be_bytes());
    record.extend_from_slice(&[(code.number() >> 4) as u8, 0, 0, 0]);
    record.extend_from_slice(&0u16.to_be_bytes());
    record
}

fn read_question(packet: &[u8], id: u16, flags: u16, records: usize) -> Option<Query> {
    let mut offset = HEADER_BYTES;
    let mut name = String::new();
    loop {
        let length = usize::from(*packet.get(offset)?);
        // Reject compression pointers, because the first name has nothing to point back to.
        if length > 63 {
            return None;
        }
        let label = packet.get(offset + 1..offset + 1 + length)?;
        offset += 1 + length;
        if offset - HEADER_BYTES > NAME_BYTES_MAX {
            return None;
        }
        if length == 0 {
            break;
        }
        if !name.is_empty() {
            name.push('.');
        }
        push_label(&mut name, label);
    }
    let tail = packet.get(offset..offset + 4)?;
    Some(Query {
        id,
        flags,
        name,
        kind: u16::from_be_bytes([tail[0], tail[1]]),
        class: u16::from_be_bytes([tail[2], tail[3]]),
        question: packet[HEADER_BYTES..offset + 4].to_vec(),
        edns: read_edns(packet, offset + 4, records)?,
    })
}

fn push_label(name: &mut String, label: &[u8]) {
    for byte in label {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_') {
            name.push(char::from(byte.to_ascii_lowercase()));
        } else {
            name.push_str(&format!("\\{byte:03}"));
        }
    }
}

/// Scans the records after the question for the OPT record. The outer `None` means that they are
/// malformed.
fn read_edns(packet: &[u8], mut offset: usize, records: usize) -> Option<Option<Edns>> {
    let mut edns = None;
    for _ in 0..records {
        let name_offset = offset;
        offset = skip_name(packet, offset)?;
        let record_header = packet.get(offset..offset + 10)?;
        let kind = u16::from_be_bytes([record_header[0], record_header[1]]);
        let length = usize::from(u16::from_be_bytes([record_header[8], record_header[9]]));
        packet.get(offset + 10..offset + 10 + length)?;
        offset += 10 + length;
        if kind == TYPE_OPT {
            // There may be only one OPT record, and its name must be the root.
            if edns.is_some() || packet[name_offset] != 0 {
                return None;
            }
            edns = Some(Edns {
                udp_bytes: usize::from(u16::from_be_bytes([record_header[2], record_header[3]])),
                version: record_header[5],
            });
        }
    }
    Some(edns)
}

/// Returns the offset after the name that starts at `offset`. A compression pointer ends a name and
/// is not followed.
fn skip_name(packet: &[u8], mut offset: usize) -> Option<usize> {
    loop {
        let length = *packet.get(offset)?;
        match length {
            0 => return Some(offset + 1),
            1..=63 => offset += 1 + usize::from(length),
            192..=255 => return packet.get(offset + 1).map(|_| offset + 2),
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str, kind: u16, edns: Option<u16>) -> Vec<u8> {
        let mut packet = vec![
            0x12,
            0x34,
            1,
            0,
            0,
            1,
            0,
            0,
            0,
            0,
            0,
            u8::from(edns.is_some()),
        ];
        packet.extend(wire_name(name));
        packet.extend_from_slice(&kind.to_be_bytes());
        packet.extend_from_slice(&CLASS_IN.to_be_bytes());
        if let Some(size) = edns {
            packet.extend_from_slice(&[0, 0, 41]);
            packet.extend_from_slice(&size.to_be_bytes());
            packet.extend_from_slice(&[0; 6]);
        }
        packet
    }

    fn read(packet: &[u8]) -> Query {
        match parse(packet) {
            ParseResult::Query(query) => query,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_name_is_parsed_in_lowercase_and_echoed_in_its_original_case() {
        let packet = question("Tasks.WEB.net", TYPE_A, None);
        let query = read(&packet);
        assert_eq!(
            (query.name.as_str(), query.kind, query.udp_bytes_max()),
            ("tasks.web.net", TYPE_A, 512)
        );
        let answer = query.answer(
            ResponseCode::NoError,
            &[Record::Address {
                address: Ipv4Addr::new(10, 0, 1, 3).into(),
                ttl_seconds: 5,
            }],
            512,
        );
        assert_eq!(
            &answer[..12],
            &[0x12, 0x34, 0x85, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]
        );
        assert_eq!(&answer[12..packet.len()], &packet[12..]);
        assert_eq!(
            &answer[packet.len()..],
            &[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4, 10, 0, 1, 3]
        );
    }

    #[test]
    fn an_oversized_response_is_truncated_and_sets_the_tc_bit() {
        let records: Vec<_> = (0..200)
            .map(|last| Record::Address {
                address: Ipv4Addr::new(10, 0, 0, last).into(),
                ttl_seconds: 0,
            })
            .collect();
        for (edns, bytes_max, is_complete) in [
            (None, 512, false),
            (Some(100), 512, false),
            (Some(1232), 1232, false),
            (Some(4096), 4096, true),
            (Some(65535), 4096, true),
        ] {
            let query = read(&question("web", TYPE_A, edns));
            assert_eq!(query.udp_bytes_max(), bytes_max);
            let answer = query.answer(ResponseCode::NoError, &records, query.udp_bytes_max());
            assert!(answer.len() <= bytes_max, "{} {bytes_max}", answer.len());
            assert_eq!(
                answer[2] & 2 == 0,
                is_complete,
                "truncated bit for {edns:?}"
            );
            let count = u16::from_be_bytes([answer[6], answer[7]]);
            assert_eq!(count == 200, is_complete);
            assert!(count >= 29, "as many as fit, not {count}");
            assert_eq!(answer[11] == 1, edns.is_some(), "OPT in the answer");
        }
    }

    #[test]
    fn malformed_packets_are_refused_or_dropped() {
        let good = question("web", TYPE_A, Some(1232));
        let mut compressed = good.clone();
        compressed[12] = 0xc0;
        let mut long = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for _ in 0..5 {
            long.push(63);
            long.extend([b'a'; 63]);
        }
        long.extend([0, 0, 1, 0, 1]);
        let with_byte = |offset: usize, value: u8| {
            let mut packet = good.clone();
            packet[offset] = value;
            packet
        };
        for (case, packet, code) in [
            ("no question", with_byte(5, 0), 1),
            ("two questions", with_byte(5, 2), 1),
            ("pointer in the question", compressed, 1),
            ("name over 255 bytes", long, 1),
            ("truncated in the question", good[..15].to_vec(), 1),
            (
                "truncated in the OPT record",
                good[..good.len() - 1].to_vec(),
                1,
            ),
            ("more records than there are", with_byte(11, 9), 1),
            ("another opcode", with_byte(2, 0x28), 4),
        ] {
            match parse(&packet) {
                ParseResult::Refuse(answer) => {
                    assert_eq!((answer[3] & 0xf, answer[2] & 0x80), (code, 0x80), "{case}")
                }
                other => panic!("{case}: {other:?}"),
            }
        }
        assert_eq!(parse(&with_byte(2, 0x80)), ParseResult::Drop, "an answer");
        assert_eq!(parse(&good[..11]), ParseResult::Drop, "incomplete header");
        match parse(&with_byte(good.len() - 5, 1)) {
            ParseResult::Refuse(answer) => assert_eq!(
                (answer[3] & 0xf, answer[answer.len() - 6]),
                (0, 1),
                "BADVERS is 16: 0 in the header, 1 in OPT"
            ),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn random_input_never_panics_the_parser() {
        let mut state = 0x9e37_79b9_7f4a_7c15u64;
        let mut random = move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state
        };
        let seed = question("tasks.web.net", TYPE_A, Some(1232));
        let mut queries = 0;
        for round in 0..200_000u32 {
            let packet: Vec<u8> = if round % 2 == 0 {
                (0..random() % 80).map(|_| random() as u8).collect()
            } else {
                let mut packet = seed.clone();
                for _ in 0..=random() % 4 {
                    let offset = (random() % packet.len() as u64) as usize;
                    packet[offset] = random() as u8;
                }
                packet.truncate((random() % 64) as usize + 4);
                packet
            };
            if let ParseResult::Query(query) = parse(&packet) {
                queries += 1;
                assert!(
                    query
                        .answer(ResponseCode::NoSuchName, &[], query.udp_bytes_max())
                        .len()
                        <= EDNS_UDP_BYTES_MAX
                );
                query.accept(&packet, query.id);
                query.reverse_address();
            }
        }
        assert!(queries > 1000, "only {queries} packets were questions");
    }

    #[test]
    fn special_bytes_in_labels_are_escaped() {
        let mut packet = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 3, b'a', b'.', 0xff, 0];
        packet.extend([0, 1, 0, 1]);
        assert_eq!(read(&packet).name, "a\\046\\255");
    }

    #[test]
    fn reverse_names_are_parsed_into_addresses() {
        let ipv6_name = format!("2.{}0.0.d.f.ip6.arpa", "0.".repeat(27));
        for (name, address) in [
            ("3.1.0.10.in-addr.arpa", Some("10.0.1.3")),
            (ipv6_name.as_str(), Some("fd00::2")),
            (&ipv6_name[2..], None),
            ("x.0.ip6.arpa", None),
            ("1.0.10.in-addr.arpa", None),
            ("web", None),
            ("x.3.1.0.10.in-addr.arpa", None),
        ] {
            assert_eq!(
                read(&question(name, TYPE_PTR, None)).reverse_address(),
                address.map(|text| text.parse::<IpAddr>().unwrap()),
                "{name}"
            );
        }
    }

    #[test]
    fn only_the_answer_to_this_question_is_accepted() {
        let packet = question("example.org", TYPE_A, None);
        let query = read(&packet);
        let forwarded_query = query.forward(&packet, 777);
        assert_eq!(
            query.accept(&forwarded_query, 777),
            None,
            "a query is not a response"
        );
        let mut answer = forwarded_query.clone();
        answer[2] |= 0x80;
        assert_eq!(query.accept(&answer, 778), None, "another id");
        assert_eq!(&query.accept(&answer, 777).unwrap()[..2], &[0x12, 0x34]);
        answer[13] = b'E';
        assert!(query.accept(&answer, 777).is_some(), "case is ignored");
        answer[13] = b'x';
        assert_eq!(query.accept(&answer, 777), None, "another name");
    }
}
