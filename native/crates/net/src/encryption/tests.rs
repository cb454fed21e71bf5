//! Compares the netlink messages with those of `ip xfrm` (iproute2 6.1), as captured with strace.

use super::xfrm::{add_state, put_policy, read_policy, read_state, remove_state};
use super::*;
use crate::netlink::message::{HEADER_BYTES, Message};
use crate::operations::EncryptionSecret;
use std::fmt::Write;

const ONE: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 2);
const TWO: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 3);
const THREE: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 4);

/// Formats a message's payload, abbreviating each run of zeros as its length in brackets.
fn format_payload(message: &Message) -> String {
    let mut bytes = Vec::new();
    message.write(&mut bytes, 0, 0);
    let mut text = String::new();
    let mut zeros = 0;
    for byte in &bytes[HEADER_BYTES..] {
        if *byte == 0 {
            zeros += 1;
            continue;
        }
        if zeros > 0 {
            write!(text, "[{zeros}]").unwrap();
            zeros = 0;
        }
        write!(text, "{byte:02x}").unwrap();
    }
    if zeros > 0 {
        write!(text, "[{zeros}]").unwrap();
    }
    text
}

fn body(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.write(&mut bytes, 0, 0);
    bytes.split_off(HEADER_BYTES)
}

#[test]
fn messages_match_those_of_ip_xfrm() {
    let key: [u8; 20] = std::array::from_fn(|at| u8::try_from(at).unwrap());
    let state = State {
        from: ONE,
        to: TWO,
        number: 0xa000_0c01,
        key: keys::Key::new(key),
    };
    // ip xfrm state add src 192.168.0.2 dst 192.168.0.3 proto esp spi 0xa0000c01 reqid 0x73686f61 mode transport aead 'rfc4106(gcm(aes))' 0x00…13 128
    assert_eq!(
        format_payload(&add_state(&state)),
        "[56]c0a8[1]03[12]a0[1]0c0132[3]c0a8[1]02[12]ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff[80]616f687302[11]60[1]12[1]726663343130362867636d286165732929[47]a0[3]80[4]0102030405060708090a0b0c0d0e0f10111213"
    );
    // ip xfrm state delete src 192.168.0.2 dst 192.168.0.3 proto esp spi 0xa0000c01
    assert_eq!(
        format_payload(&remove_state(&state)),
        "c0a8[1]03[12]a0[1]0c0102[1]32[1]14[1]0d[1]c0a8[1]02[12]"
    );
    // ip xfrm policy add dir out proto udp dport 4790 priority 1 tmpl proto esp reqid 0x73686f61 mode transport
    assert_eq!(
        format_payload(&put_policy(Direction::Outbound, 4790, true)),
        "[32]12b6ffff[4]02[3]11[11]ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff[64]01[7]01[7]44[1]05[21]32[23]616f6873[4]ffffffffffffffffffffffff"
    );
    assert_eq!(
        read_state(&body(&add_state(&state))),
        Some(InstalledState { state, sent: 0 })
    );
    for direction in [Direction::Inbound, Direction::Outbound] {
        let there = body(&put_policy(direction, 4790, true));
        assert_eq!(read_policy(&there), Some((direction, 4790)));
    }
}

#[test]
fn foreign_states_and_policies_are_ignored() {
    let state = wanted(&[TWO], &[1], 1).states().remove(0);
    let mut bytes = body(&add_state(&state));
    bytes[208] ^= 1;
    assert_eq!(read_state(&bytes), None);
    assert_eq!(read_state(&bytes[..100]), None);
    assert_eq!(read_policy(&bytes), None);
}

fn wanted(remotes: &[Ipv4Addr], secrets: &[u32], sending: u32) -> DesiredEncryption {
    DesiredEncryption {
        port: 4790,
        local: ONE,
        remotes: remotes.to_vec(),
        secrets: secrets
            .iter()
            .map(|number| Secret::read(*number, &format!("{number:064x}")).unwrap())
            .collect(),
        sending,
    }
}

/// Returns the kernel's states after applying the steps.
fn after(current: &[InstalledState], steps: &[Step]) -> Vec<InstalledState> {
    let mut known = current.to_vec();
    for step in steps {
        match step {
            Step::Add(state) => {
                let place = |other: &State| (other.to, other.number) == (state.to, state.number);
                assert!(!known.iter().any(|there| place(&there.state)), "taken");
                known.push(InstalledState {
                    state: state.clone(),
                    sent: 0,
                });
            }
            Step::Remove(state) => known.retain(|there| there.state != *state),
        }
    }
    known
}

/// Returns whether a node with the states `to` can decrypt packets from a node with the states
/// `from`.
fn can_decrypt(from: &[InstalledState], to: &[InstalledState]) -> bool {
    let sent: Vec<_> = from
        .iter()
        .filter(|known| (known.state.from, known.state.to) == (ONE, TWO))
        .collect();
    !sent.is_empty()
        && sent
            .iter()
            .all(|known| to.iter().any(|other| other.state == known.state))
}

#[test]
fn no_packet_is_lost_during_a_rolling_secret_rotation() {
    let mirrored = |secrets: &[u32], sending| DesiredEncryption {
        local: TWO,
        remotes: vec![ONE, THREE],
        ..wanted(&[], secrets, sending)
    };
    let mut sender = after(
        &[],
        &steps(&[], &wanted(&[TWO], &[1, 2], 1).states(), ONE).unwrap(),
    );
    let mut receiver = after(
        &[],
        &steps(&[], &mirrored(&[1, 2], 1).states(), TWO).unwrap(),
    );
    for now in 2..12 {
        let secrets = [now - 1, now, now + 1];
        let next = steps(&sender, &wanted(&[TWO], &secrets, now).states(), ONE).unwrap();
        let other = steps(&receiver, &mirrored(&secrets, now).states(), TWO).unwrap();
        // Check each step separately, both before and after the receiver has rotated.
        let late = receiver.clone();
        receiver = after(&receiver, &other);
        for count in 1..=next.len() {
            let there = after(&sender, &next[..count]);
            assert!(
                can_decrypt(&there, &late),
                "{now}: step {count}, receiver late"
            );
            assert!(can_decrypt(&there, &receiver), "{now}: step {count}");
        }
        sender = after(&sender, &next);
        assert_eq!(sender.len(), 4);
        assert!(
            steps(&sender, &wanted(&[TWO], &secrets, now).states(), ONE)
                .unwrap()
                .is_empty()
        );
    }
}

#[test]
fn a_state_with_a_different_key_or_too_many_packets_is_recreated() {
    let desired = wanted(&[TWO], &[1], 1);
    let current = after(&[], &steps(&[], &desired.states(), ONE).unwrap());
    let mut used = current.clone();
    used[1].sent = SENT_PACKETS_MAX;
    let mut other = current.clone();
    other[0].state.key = desired.secrets[0].key(THREE, ONE);
    for (known, at) in [(&used, 1), (&other, 0)] {
        let state = |list: &[InstalledState]| list[at].state.clone();
        assert_eq!(
            steps(known, &desired.states(), ONE).unwrap(),
            [Step::Remove(state(known)), Step::Add(state(&current))]
        );
    }
}

#[test]
fn addresses_with_the_same_spi_are_rejected() {
    let desired = wanted(
        &[Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(74, 0, 0, 1)],
        &[1],
        1,
    );
    let refused = steps(&[], &desired.states(), ONE).unwrap_err();
    assert!(refused.contains("10.0.0.1 and 74.0.0.1"), "{refused}");
}

#[test]
fn secrets_are_read_strictly_and_never_printed() {
    let good = "0f".repeat(32);
    for text in ["", "0f", &"0g".repeat(32), &"é".repeat(32), &good[1..]] {
        assert!(Secret::read(1, text).is_err(), "{text}");
    }
    let secret = EncryptionSecret {
        number: 7,
        secret: good.clone(),
    };
    let put = |sending| EncryptionPut {
        port: 4790,
        local: "10.0.0.1".into(),
        remotes: vec!["10.0.0.2".into()],
        secrets: vec![secret.clone()],
        sending,
    };
    let wanted = DesiredEncryption::read(&put(7));
    let text = format!(
        "{secret:?} {wanted:?} {:?}",
        wanted.clone().unwrap().states()
    );
    assert!(!text.contains("0f0f") && !text.contains("15, 15"), "{text}");
    assert!(DesiredEncryption::read(&put(8)).is_err());
}
