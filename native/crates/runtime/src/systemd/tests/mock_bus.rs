//! A mock D-Bus server that records the calls it receives and replies as systemd would.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The mock bus's reply to a method call.
pub enum Answer {
    /// A job that finishes with this result.
    Job(&'static str),
    /// A job that never finishes.
    Stuck,
    /// An error with this name and message.
    Refuse(&'static str, &'static str),
    Nothing,
}

/// A running mock bus. It stops when the test process exits.
pub struct MockBus {
    /// The value for DBUS_SYSTEM_BUS_ADDRESS.
    pub address: String,
    calls: Arc<Mutex<Vec<String>>>,
}

impl MockBus {
    /// Listens on the socket `bus` in a test directory. `answer` receives the method name of each
    /// systemd call and returns the reply.
    pub fn start(dir: &Path, answer: impl Fn(&str) -> Answer + Send + Sync + 'static) -> Self {
        let path = dir.join("bus");
        let listener = UnixListener::bind(&path).expect("the bus listens");
        let calls = Arc::new(Mutex::new(Vec::new()));
        let (written, answer) = (calls.clone(), Arc::new(answer));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (written, answer) = (written.clone(), answer.clone());
                // Ignore errors, because a client may disconnect at any time.
                std::thread::spawn(move || drop(serve(stream, &written, answer.as_ref())));
            }
        });
        Self {
            address: format!("unix:path={}", path.display()),
            calls,
        }
    }

    /// Returns the calls that were recorded since this was last called.
    pub fn calls(&self) -> Vec<String> {
        std::mem::take(&mut self.calls.lock().expect("calls"))
    }
}

fn serve(
    stream: UnixStream,
    calls: &Mutex<Vec<String>>,
    answer: &dyn Fn(&str) -> Answer,
) -> std::io::Result<()> {
    let mut writer = stream.try_clone()?;
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let user = rustix::process::geteuid().as_raw().to_string();
    let digits: String = user.bytes().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(line, format!("\0AUTH EXTERNAL {digits}\r\n"));
    writer.write_all(b"OK 0123456789abcdef0123456789abcdef\r\n")?;
    line.clear();
    reader.read_line(&mut line)?;
    assert_eq!(line, "BEGIN\r\n");
    loop {
        let mut head = [0; 16];
        reader.read_exact(&mut head)?;
        assert_eq!((head[0], head[1], head[3]), (b'l', 1, 1), "a call");
        let number = |at: usize| u32::from_le_bytes(head[at..at + 4].try_into().expect("four"));
        let (body, serial, fields) = (number(4) as usize, number(8), number(12) as usize);
        let mut rest = vec![0; fields.next_multiple_of(8) + body];
        reader.read_exact(&mut rest)?;
        let (head, body) = rest.split_at(fields.next_multiple_of(8));
        let mut head = Reader {
            bytes: &head[..fields],
            at: 0,
        };
        let (mut member, mut signature) = (String::new(), String::new());
        while head.at < fields {
            head.align(8);
            let code = head.take(1)[0];
            let kind = head.signature();
            let value = head.value(&mut kind.as_str());
            match code {
                3 => member = value.trim_matches('"').to_owned(),
                8 => signature = value.trim_matches('"').to_owned(),
                _ => {}
            }
        }
        let mut body = Reader { bytes: body, at: 0 };
        let mut left = signature.as_str();
        let mut call = member.clone();
        while !left.is_empty() {
            call = format!("{call} {}", body.value(&mut left));
        }
        assert_eq!(body.at, body.bytes.len(), "nothing is left of {call}");
        calls.lock().expect("calls").push(call);
        let answer = match member.as_str() {
            "Hello" | "AddMatch" => Answer::Nothing,
            _ => answer(&member),
        };
        let job = format!("/job/{serial}");
        match answer {
            Answer::Nothing => send(&mut writer, 2, serial, "", &[])?,
            Answer::Refuse(name, words) => send(&mut writer, 3, serial, name, &[words])?,
            Answer::Stuck => send(&mut writer, 2, serial, "", &[&job])?,
            Answer::Job(result) => {
                send(&mut writer, 2, serial, "", &[&job])?;
                // Report another client's job first, which the caller must ignore.
                send(
                    &mut writer,
                    4,
                    0,
                    "JobRemoved",
                    &["/job/0", "x.scope", "failed"],
                )?;
                send(&mut writer, 4, 0, "JobRemoved", &[&job, "unit", result])?;
            }
        }
    }
}

/// Sends a method return (2), an error (3) or a signal (4) with a body of strings. A signal's body
/// starts with a number.
fn send(
    to: &mut UnixStream,
    kind: u8,
    answers: u32,
    name: &str,
    texts: &[&str],
) -> std::io::Result<()> {
    fn pad(bytes: &mut Vec<u8>, to: usize) {
        bytes.resize(bytes.len().next_multiple_of(to), 0);
    }
    fn text(bytes: &mut Vec<u8>, text: &str) {
        pad(bytes, 4);
        bytes.extend((text.len() as u32).to_le_bytes());
        bytes.extend(text.as_bytes());
        bytes.push(0);
    }
    let mut body = Vec::new();
    if kind == 4 {
        body.extend(7u32.to_le_bytes());
    }
    texts.iter().for_each(|one| text(&mut body, one));
    let mut fields = Vec::new();
    if answers != 0 {
        fields.extend([5, 1, b'u', 0]);
        fields.extend(answers.to_le_bytes());
    }
    if !name.is_empty() {
        pad(&mut fields, 8);
        fields.extend([if kind == 3 { 4 } else { 3 }, 1, b's', 0]);
        text(&mut fields, name);
    }
    if !body.is_empty() {
        pad(&mut fields, 8);
        let signature = format!(
            "{}{}",
            if kind == 4 { "u" } else { "" },
            "s".repeat(texts.len())
        );
        fields.extend([8, 1, b'g', 0, signature.len() as u8]);
        fields.extend(signature.as_bytes());
        fields.push(0);
    }
    let mut message = vec![b'l', kind, 0, 1];
    for number in [body.len(), 1, fields.len()] {
        message.extend((number as u32).to_le_bytes());
    }
    message.extend(fields);
    pad(&mut message, 8);
    message.extend(body);
    to.write_all(&message)
}

/// Decodes values of any type to text.
struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl Reader<'_> {
    fn align(&mut self, to: usize) {
        let end = self.at.next_multiple_of(to);
        assert!(
            self.bytes[self.at..end].iter().all(|byte| *byte == 0),
            "gaps are zero"
        );
        self.at = end;
    }

    fn take(&mut self, count: usize) -> &[u8] {
        self.at += count;
        &self.bytes[self.at - count..self.at]
    }

    fn number(&mut self) -> u32 {
        self.align(4);
        u32::from_le_bytes(self.take(4).try_into().expect("four"))
    }

    fn ended(&mut self, length: usize) -> String {
        let text = String::from_utf8(self.take(length).to_vec()).expect("UTF-8");
        assert_eq!(self.take(1), [0], "a zero ends {text:?}");
        text
    }

    fn signature(&mut self) -> String {
        let length = self.take(1)[0].into();
        self.ended(length)
    }

    /// Decodes one value and removes its type from the signature.
    fn value(&mut self, signature: &mut &str) -> String {
        let (kind, rest) = signature.split_at(1);
        *signature = rest;
        match kind {
            "y" => self.take(1)[0].to_string(),
            "b" => (self.number() == 1).to_string(),
            "u" => self.number().to_string(),
            "t" => {
                self.align(8);
                u64::from_le_bytes(self.take(8).try_into().expect("eight")).to_string()
            }
            "s" | "o" => {
                let length = self.number() as usize;
                format!("{:?}", self.ended(length))
            }
            "g" => format!("{:?}", self.signature()),
            "v" => {
                let inner = self.signature();
                self.value(&mut inner.as_str())
            }
            "a" => {
                let length = self.number() as usize;
                let element = *signature;
                self.align(match &element[..1] {
                    "(" | "t" => 8,
                    "y" => 1,
                    _ => 4,
                });
                let end = self.at + length;
                let mut values = Vec::new();
                while self.at < end {
                    values.push(self.value(&mut &*element));
                }
                assert_eq!(self.at, end, "an array has its length");
                *signature = &element[complete(element)..];
                format!("[{}]", values.join(", "))
            }
            "(" => {
                self.align(8);
                let mut values = Vec::new();
                while !signature.starts_with(')') {
                    values.push(self.value(signature));
                }
                *signature = &signature[1..];
                values.join("=")
            }
            other => panic!("type {other:?} is not known here"),
        }
    }
}

/// Returns the length of the first complete type in a signature.
fn complete(signature: &str) -> usize {
    let mut open = 0;
    for (at, letter) in signature.char_indices() {
        match letter {
            'a' => continue,
            '(' => open += 1,
            ')' => open -= 1,
            _ => {}
        }
        if open == 0 {
            return at + 1;
        }
    }
    signature.len()
}
