use super::*;
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(60);

fn hold(id: &str, address: &str) -> Hold {
    Hold {
        id: id.into(),
        addresses: vec![address.parse().unwrap()],
        timeout_ms: 60_000,
        ..Hold::default()
    }
}

fn waiting_for(hold: Hold) -> Waiting {
    let mut waiting = Waiting::default();
    waiting.replace(vec![hold], false);
    waiting
}

/// Returns whether the packet wakes its service, and the verdicts.
fn add(waiting: &mut Waiting, id: u32, from: &str, to: &str, now: Instant) -> (bool, Vec<Verdict>) {
    let (from, to) = (from.parse().unwrap(), to.parse().unwrap());
    let mut verdicts = Vec::new();
    let client = waiting.add(id, Some(Syn { from, to }), now, &mut verdicts);
    (client.is_some(), verdicts)
}

#[test]
fn only_the_packets_of_admitted_clients_wait() {
    let clients = json!([
        {"addresses": ["10.0.0.5", "10.0.1.1"], "ports": null},
        {"addresses": ["10.0.0.6"], "ports": [80]},
    ]);
    let restricted = Hold {
        ignore: serde_json::from_value(json!(["10.0.1.0/24"])).unwrap(),
        clients: serde_json::from_value(clients).unwrap(),
        ..hold("web", "10.0.0.2")
    };
    for (from, to, waits) in [
        ("10.0.0.5:1", "10.0.0.2:81", true),
        ("10.0.0.6:1", "10.0.0.2:80", true),
        ("10.0.0.6:1", "10.0.0.2:81", false),
        ("10.0.0.7:1", "10.0.0.2:80", false),
        ("10.0.1.1:1", "10.0.0.2:80", false),
        ("10.0.0.5:1", "10.0.0.3:80", false),
    ] {
        let waiting = &mut waiting_for(restricted.clone());
        let verdicts = Vec::from_iter((!waits).then_some(Verdict::Release(1)));
        let outcome = add(waiting, 1, from, to, Instant::now());
        assert_eq!(outcome, (waits, verdicts), "{from} to {to}");
    }
}

#[test]
fn a_retransmission_replaces_its_packet_and_keeps_the_deadline() {
    let (waiting, start) = (&mut waiting_for(hold("web", "10.0.0.2")), Instant::now());
    let later = start + Duration::from_secs(1);
    add(waiting, 1, "10.0.0.5:1", "10.0.0.2:80", start);
    let again = add(waiting, 2, "10.0.0.5:1", "10.0.0.2:80", later);
    assert_eq!(again, (false, vec![Verdict::Drop(1)]));
    add(waiting, 3, "10.0.0.5:2", "10.0.0.2:80", later);
    assert_eq!(waiting.expire(later), []);
    assert_eq!(waiting.expire(start + TIMEOUT), [Verdict::Release(2)]);
    assert_eq!(waiting.deadline(), Some(later + TIMEOUT));
}

#[test]
fn packets_beyond_the_limit_are_dropped() {
    let (waiting, now) = (&mut waiting_for(hold("web", "10.0.0.2")), Instant::now());
    let verdicts: Vec<Verdict> = (0..=1_024)
        .flat_map(|id| add(waiting, id, &format!("10.0.0.5:{id}"), "10.0.0.2:80", now).1)
        .collect();
    assert_eq!(verdicts, [Verdict::Drop(1_024)]);
}

#[test]
fn packets_are_released_only_when_their_hold_ends() {
    let (web, db) = (hold("web", "10.0.0.2"), hold("db", "10.0.0.3"));
    let waiting = &mut waiting_for(web.clone());
    add(waiting, 1, "10.0.0.5:1", "10.0.0.2:80", Instant::now());
    assert_eq!(waiting.replace(vec![db.clone()], true), []);
    assert_eq!(waiting.replace(vec![web, db.clone()], false), []);
    assert_eq!(waiting.list().count(), 1);
    assert_eq!(waiting.replace(vec![db], false), [Verdict::Release(1)]);
    assert_eq!(waiting.list().count(), 0);
}

#[test]
fn a_packet_for_a_hold_of_the_previous_core_is_dropped_until_that_hold_ends() {
    let (waiting, db) = (&mut Waiting::default(), hold("db", "10.0.0.3"));
    waiting.replace(vec![db.clone()], true);
    let early = add(waiting, 1, "10.0.0.5:1", "10.0.0.2:80", Instant::now());
    assert_eq!(early, (false, vec![Verdict::Drop(1)]));
    waiting.replace(vec![db.clone()], false);
    waiting.replace(vec![db], true);
    let late = add(waiting, 2, "10.0.0.5:1", "10.0.0.2:80", Instant::now());
    assert_eq!(late, (false, vec![Verdict::Release(2)]));
}
