//! Tests the resolver on real namespaces. Containers query 127.0.0.11, and upstream servers run in
//! the host's namespace.

mod common;

use common::{Fixture, busybox, can_run, inside, run};
use serde_json::{Value, json};
use shoal_net::NetHandler;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const A: u16 = 1;
const AAAA: u16 = 28;

fn question(name: &str, kind: u16) -> Vec<u8> {
    let mut packet = vec![0xab, 0xcd, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        packet.push(label.len() as u8);
        packet.extend(label.bytes());
    }
    packet.push(0);
    packet.extend(kind.to_be_bytes());
    packet.extend([0, 1]);
    packet
}

/// Sends a packet from inside a container over UDP.
fn udp(container: &Path, packet: &[u8]) -> io::Result<Vec<u8>> {
    inside(container, || {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        socket.set_read_timeout(Some(Duration::from_secs(6)))?;
        socket.connect("127.0.0.11:53")?;
        socket.send(packet)?;
        let mut buffer = vec![0; 65535];
        Ok(socket
            .recv(&mut buffer)
            .map(|received| buffer[..received].to_vec()))
    })
}

fn frame(packet: &[u8]) -> Vec<u8> {
    let mut bytes = (packet.len() as u16).to_be_bytes().to_vec();
    bytes.extend(packet);
    bytes
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message)?;
    Ok(message)
}

/// Sends all queries on one TCP connection and returns the responses.
fn tcp(container: &Path, packets: &[Vec<u8>]) -> Vec<Vec<u8>> {
    inside(container, || {
        let mut stream = TcpStream::connect("127.0.0.11:53")?;
        stream.set_read_timeout(Some(Duration::from_secs(6)))?;
        // Send one byte first, because a query may arrive in fragments.
        let all: Vec<u8> = packets.iter().flat_map(|packet| frame(packet)).collect();
        stream.write_all(&all[..1])?;
        stream.write_all(&all[1..])?;
        stream.shutdown(std::net::Shutdown::Write)?;
        packets.iter().map(|_| read_frame(&mut stream)).collect()
    })
}

/// Returns a response's code, truncation flag and addresses.
fn parse_response(answer: &[u8]) -> (u8, bool, Vec<Ipv4Addr>) {
    let count = usize::from(u16::from_be_bytes([answer[6], answer[7]]));
    let question = 12 + answer[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
    let addresses = (0..count).map(|index| {
        let at = question + index * 16 + 12;
        Ipv4Addr::new(answer[at], answer[at + 1], answer[at + 2], answer[at + 3])
    });
    let mut addresses: Vec<_> = addresses.collect();
    addresses.sort();
    (answer[3] & 0xf, answer[2] & 2 != 0, addresses)
}

fn ask(container: &Path, name: &str, kind: u16) -> (u8, bool, Vec<Ipv4Addr>) {
    parse_response(&udp(container, &question(name, kind)).unwrap())
}

fn put(handler: &NetHandler, zones: Value, clients: Value) {
    handler
        .resolver(
            &json!({"zones": zones, "clients": clients, "removeZones": [], "removeClients": []}),
        )
        .unwrap();
}

fn zone(web: &[&str]) -> Value {
    let many: Vec<String> = (1..=100).map(|last| format!("10.0.9.{last}")).collect();
    json!([{"networkId": "n1", "networkName": "front", "records": [
        {"name": "web", "addresses": web, "ttlSeconds": 5}, {"name": "tasks.many", "addresses": many, "ttlSeconds": 0},
    ]}])
}

fn client(id: &str, upstreams: &[&str]) -> Value {
    json!([{"containerId": id, "networkIds": ["n1"], "upstreams": upstreams}])
}

/// A UDP and TCP name server that returns a fixed response code. With code 0, it resolves every
/// name to 192.0.2.7.
struct NameServer {
    stop: Arc<AtomicBool>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl NameServer {
    fn start(host: &Path, at: &str) -> Self {
        Self::with_code(host, at, 0)
    }

    fn with_code(host: &Path, at: &str, code: u8) -> Self {
        let known = move |packet: &[u8]| -> Vec<u8> {
            let mut answer = packet.to_vec();
            answer[2] |= 0x80;
            answer[3] |= code;
            if code == 0 {
                answer[7] = 1;
                answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 7]);
            }
            answer
        };
        let (socket, listener) =
            inside(host, || Ok((UdpSocket::bind(at)?, TcpListener::bind(at)?)));
        socket
            .set_read_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        listener.set_nonblocking(true).unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let by_udp = thread::spawn(move || {
            let mut buffer = [0; 4096];
            while !stopped.load(Ordering::Relaxed) {
                if let Ok((received, peer)) = socket.recv_from(&mut buffer) {
                    // First send a forged response with a different ID, which must be ignored.
                    let mut forged = known(&buffer[..received]);
                    forged[0] ^= 1;
                    socket.send_to(&forged, peer).unwrap();
                    socket.send_to(&known(&buffer[..received]), peer).unwrap();
                }
            }
        });
        let stopped = Arc::clone(&stop);
        let by_tcp = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                match listener.accept() {
                    Ok((mut stream, _)) => {
                        stream.set_nonblocking(false).unwrap();
                        let packet = read_frame(&mut stream).unwrap();
                        stream.write_all(&frame(&known(&packet))).unwrap();
                    }
                    Err(_) => thread::sleep(Duration::from_millis(10)),
                }
            }
        });
        Self {
            stop,
            threads: vec![by_udp, by_tcp],
        }
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            assert!(
                thread.join().is_ok() || thread::panicking(),
                "the name server works"
            );
        }
    }
}

#[test]
fn containers_are_answered_across_restarts() {
    if !can_run("containers_are_answered_across_restarts") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let (c1, c2) = (fixture.namespace("c1"), fixture.namespace("c2"));
    let handler = fixture.handler(&h1, "h1");
    put(&handler, zone(&["10.0.9.2", "10.0.9.3"]), client("c1", &[]));
    let web = vec![Ipv4Addr::new(10, 0, 9, 2), Ipv4Addr::new(10, 0, 9, 3)];
    assert_eq!(ask(&c1, "web", A), (0, false, web.clone()));
    assert_eq!(ask(&c1, "WEB.Front", A), (0, false, web.clone()));
    assert_eq!(ask(&c1, "web", AAAA), (0, false, vec![]));
    assert_eq!(ask(&c1, "nobody", A), (2, false, vec![]));
    let (code, truncated, some) = ask(&c1, "tasks.many", A);
    assert_eq!(
        (code, truncated, (29..100).contains(&some.len())),
        (0, true, true),
        "{}",
        some.len()
    );
    let answers = tcp(
        &c1,
        &[
            question("tasks.many", A),
            question("web", A),
            question("nobody", A),
        ],
    );
    assert_eq!(
        answers
            .iter()
            .map(|answer| parse_response(answer).2.len())
            .collect::<Vec<_>>(),
        [100, 2, 0]
    );
    let garbage = udp(&c1, &[1, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 99]).unwrap();
    assert_eq!((garbage.len(), garbage[3] & 0xf), (12, 1));
    let lookup = busybox(&c1, &["nslookup", "web", "127.0.0.11"]);
    assert!(
        String::from_utf8_lossy(&lookup.stdout).contains("10.0.9.3"),
        "{lookup:?}"
    );

    // This container starts after it was registered as a client.
    put(&handler, json!([]), client("late", &[]));
    run(
        "ip",
        &["-n", &fixture.full_name("c2"), "link", "set", "lo", "up"],
    );
    assert!(udp(&c2, &question("web", A)).is_err(), "not a client");
    let late = fixture.namespace("late");
    handler.container_started("late");
    assert_eq!(ask(&late, "web", A).2, web);

    put(&handler, zone(&["10.0.9.9"]), json!([]));
    assert_eq!(ask(&c1, "web", A).2, [Ipv4Addr::new(10, 0, 9, 9)]);

    // A restarted core answers from its saved tables, without an update.
    drop(handler);
    assert_eq!(
        udp(&c1, &question("web", A)).unwrap_err().kind(),
        io::ErrorKind::WouldBlock,
        "a question is not refused meanwhile, so that it is asked again"
    );
    let handler = fixture.handler(&h1, "h1");
    assert_eq!(ask(&c1, "web", A).2, [Ipv4Addr::new(10, 0, 9, 9)]);
    handler.container_started("c1");
    assert_eq!(ask(&late, "web", A).2, [Ipv4Addr::new(10, 0, 9, 9)]);

    handler.container_removed("late");
    handler
        .resolver(&json!({"zones": [], "clients": [], "removeZones": ["n1"], "removeClients": []}))
        .unwrap();
    assert_eq!(ask(&c1, "web", A).0, 2);
    let saved =
        std::fs::read_to_string(fixture.directory("h1-state").join("resolver.json")).unwrap();
    assert!(
        saved.contains("\"c1\"")
            && !saved.contains("late")
            && !saved.contains("n1\",\"networkName"),
        "{saved}"
    );

    // A truncated state file is renamed and ignored.
    drop(handler);
    std::fs::write(
        fixture.directory("h1-state").join("resolver.json"),
        &saved[..saved.len() / 2],
    )
    .unwrap();
    let handler = fixture.handler(&h1, "h1");
    assert!(
        fixture
            .directory("h1-state")
            .join("resolver.json.unreadable")
            .exists()
    );
    put(&handler, zone(&["10.0.9.1"]), client("c1", &[]));
    assert_eq!(ask(&c1, "web", A).2, [Ipv4Addr::new(10, 0, 9, 1)]);
    // An invalid value does not prevent answering queries.
    put(&handler, json!([]), client("c1", &["no address"]));
    assert_eq!(ask(&c1, "web", A).2, [Ipv4Addr::new(10, 0, 9, 1)]);
    assert_eq!(ask(&c1, "nobody", A).0, 2);
    assert!(handler.resolver(&json!({"zones": []})).is_err());
}

#[test]
fn other_names_are_forwarded_to_the_hosts_servers() {
    if !can_run("other_names_are_forwarded_to_the_hosts_servers") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let (c1, c2) = (fixture.namespace("c1"), fixture.namespace("c2"));
    let _server = NameServer::start(&h1, "10.77.0.1:5353");
    let _silent = inside(&h1, || UdpSocket::bind("10.77.0.1:5354"));
    let handler = fixture.handler(&h1, "h1");
    // The first server is unreachable, so the next one is queried immediately.
    put(
        &handler,
        zone(&["10.0.9.2"]),
        client("c1", &["10.77.0.1:5999", "10.77.0.1:5353"]),
    );
    put(&handler, json!([]), client("c2", &["10.77.0.1:5354"]));
    let foreign = vec![Ipv4Addr::new(192, 0, 2, 7)];
    let start = Instant::now();
    for _ in 0..50 {
        assert_eq!(ask(&c1, "example.org", A), (0, false, foreign.clone()));
    }
    assert!(
        start.elapsed() < Duration::from_secs(3),
        "{:?}",
        start.elapsed()
    );
    assert_eq!(
        ask(&c1, "web", A).2,
        [Ipv4Addr::new(10, 0, 9, 2)],
        "own names are not asked"
    );
    let answers = tcp(&c1, &[question("example.org", A)]);
    assert_eq!(parse_response(&answers[0]).2, foreign);
    let answer = udp(&c1, &question("example.org", A)).unwrap();
    assert_eq!(&answer[..2], &[0xab, 0xcd], "the client's own id");
    // If a server does not respond, the client gets an error before its own timeout, and other
    // queries are not delayed.
    let start = Instant::now();
    let c2 = &c2;
    thread::scope(|scope| {
        let slow = scope.spawn(move || ask(c2, "example.org", A));
        assert_eq!(ask(c2, "web", A).2, [Ipv4Addr::new(10, 0, 9, 2)]);
        assert!(start.elapsed() < Duration::from_secs(2));
        assert_eq!(slow.join().unwrap(), (2, false, vec![]));
    });
    assert!(
        (Duration::from_secs(3)..Duration::from_secs(5)).contains(&start.elapsed()),
        "{:?}",
        start.elapsed()
    );
}

#[test]
fn a_refused_query_is_retried_on_the_next_server() {
    if !can_run("a_refused_query_is_retried_on_the_next_server") {
        return;
    }
    const SERVER_FAILURE: u8 = 2;
    const NO_SUCH_NAME: u8 = 3;
    const REFUSED: u8 = 5;
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let c1 = fixture.namespace("c1");
    let handler = fixture.handler(&h1, "h1");
    let servers = [
        ("10.77.0.1:5301", SERVER_FAILURE),
        ("10.77.0.1:5302", REFUSED),
        ("10.77.0.1:5303", NO_SUCH_NAME),
        ("10.77.0.1:5304", 0),
        ("[::1]:5305", 0),
    ];
    let _running = servers.map(|(at, code)| NameServer::with_code(&h1, at, code));
    let [failing, refusing, missing, good, six] = servers.map(|(at, _)| at);
    for (servers, code) in [
        (&[failing, refusing, good][..], 0),
        (&[failing, six], 0),
        (&[missing, good], NO_SUCH_NAME),
        (&[refusing, failing], SERVER_FAILURE),
    ] {
        put(&handler, json!([]), client("c1", servers));
        assert_eq!(ask(&c1, "example.org", A).0, code, "{servers:?}");
        let by_tcp = tcp(&c1, &[question("example.org", A)]);
        assert_eq!(parse_response(&by_tcp[0]).0, code, "{servers:?} by TCP");
    }
}

#[test]
fn a_container_can_run_and_query_its_own_name_server() {
    if !can_run("a_container_can_run_and_query_its_own_name_server") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let (c1, c2) = (fixture.namespace("c1"), fixture.namespace("c2"));
    let (one, two) = (fixture.full_name("c1"), fixture.full_name("c2"));
    run(
        "ip",
        &[
            "-n", &one, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns",
            &two,
        ],
    );
    for (container, address) in [(&one, "10.5.0.1/24"), (&two, "10.5.0.2/24")] {
        run(
            "ip",
            &["-n", container, "addr", "add", address, "dev", "eth0"],
        );
        run("ip", &["-n", container, "link", "set", "eth0", "up"]);
    }
    let handler = fixture.handler(&h1, "h1");
    let mut asking = client("c1", &["10.5.0.2"]);
    asking[0]["inside"] = json!(true);
    put(&handler, zone(&["10.0.9.2"]), asking);
    put(&handler, json!([]), client("c2", &[]));
    let _server = NameServer::start(&c2, "0.0.0.0:53");
    assert_eq!(
        ask(&c1, "example.org", A).2,
        [Ipv4Addr::new(192, 0, 2, 7)],
        "it is asked on the container's network"
    );
    assert_eq!(
        ask(&c2, "web", A).2,
        [Ipv4Addr::new(10, 0, 9, 2)],
        "the resolver still answers"
    );
    assert_eq!(
        parse_response(&tcp(&c2, &[question("web", A)])[0]).2.len(),
        1
    );
}

#[test]
fn user_specified_servers_are_queried_from_the_containers_namespace() {
    if !can_run("user_specified_servers_are_queried_from_the_containers_namespace") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let c1 = fixture.namespace("c1");
    let handler = fixture.handler(&h1, "h1");
    let asked_from = |inside: bool| json!([{"containerId": "c1", "networkIds": ["n1"], "upstreams": ["127.0.0.1:5355"], "inside": inside}]);
    // Registering the client brings up the loopback device, which the server needs.
    put(&handler, zone(&["10.0.9.2"]), asked_from(true));
    let _server = NameServer::start(&c1, "127.0.0.1:5355");
    let foreign = vec![Ipv4Addr::new(192, 0, 2, 7)];
    assert_eq!(ask(&c1, "example.org", A), (0, false, foreign.clone()));
    let answers = tcp(&c1, &[question("example.org", A)]);
    assert_eq!(parse_response(&answers[0]).2, foreign);
    put(&handler, json!([]), asked_from(false));
    assert_eq!(ask(&c1, "example.org", A), (2, false, vec![]));
}

#[test]
fn many_concurrent_queries_are_answered() {
    if !can_run("many_concurrent_queries_are_answered") {
        return;
    }
    let mut fixture = Fixture::new();
    let (h1, _) = fixture.two_hosts();
    let containers: Vec<_> = (0..8)
        .map(|number| fixture.namespace(&format!("c{number}")))
        .collect();
    let handler = fixture.handler(&h1, "h1");
    put(&handler, zone(&["10.0.9.2"]), json!([]));
    for number in 0..containers.len() {
        put(&handler, json!([]), client(&format!("c{number}"), &[]));
    }
    let start = Instant::now();
    thread::scope(|scope| {
        for container in &containers {
            scope.spawn(move || {
                let packet = question("web", A);
                inside(container, || {
                    let socket = UdpSocket::bind("127.0.0.1:0")?;
                    socket.connect("127.0.0.11:53")?;
                    socket.set_read_timeout(Some(Duration::from_secs(5)))?;
                    let mut buffer = [0; 512];
                    for _ in 0..1000 {
                        socket.send(&packet)?;
                        let received = socket.recv(&mut buffer)?;
                        assert_eq!(parse_response(&buffer[..received]).0, 0);
                    }
                    Ok(())
                });
            });
        }
    });
    eprintln!("8 containers, 8,000 questions: {:?}", start.elapsed());
    // Connections over the per-container limit are closed, and the others work.
    inside(&containers[0], || {
        let mut streams = (0..40)
            .map(|_| TcpStream::connect("127.0.0.11:53"))
            .collect::<io::Result<Vec<_>>>()?;
        let mut served = 0;
        for stream in &mut streams {
            stream.set_read_timeout(Some(Duration::from_secs(5)))?;
            served += usize::from(
                stream.write_all(&frame(&question("web", A))).is_ok() && read_frame(stream).is_ok(),
            );
        }
        assert_eq!(served, 32);
        Ok(())
    });
}

#[test]
fn held_lookups_are_not_refused_while_no_resolver_listens() {
    if !can_run("held_lookups_are_not_refused_while_no_resolver_listens") {
        return;
    }
    let mut fixture = Fixture::new();
    let container = fixture.namespace("c1");
    assert!(
        busybox(&container, &["ip", "link", "set", "lo", "up"])
            .status
            .success()
    );
    let failure = || udp(&container, &question("web", A)).unwrap_err().kind();
    assert_eq!(failure(), io::ErrorKind::ConnectionRefused);
    shoal_net::resolver::hold_lookups(&container).unwrap();
    assert_eq!(failure(), io::ErrorKind::WouldBlock);
}
