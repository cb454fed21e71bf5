//! As much of D-Bus as a call to systemd needs: the connection, method calls with their answers, and signals.

use std::io::{self, Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::time::{Duration, Instant};

/// Longest message that is read; systemd's are a few kilobytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Longest line while a connection is opened.
const LINE_BYTES_MAX: usize = 4096;
/// First byte of a message: the byte order of this machine, which is that of everybody on its bus.
const ORDER: u8 = if cfg!(target_endian = "little") {
    b'l'
} else {
    b'B'
};
const CALL: u8 = 1;
const ERROR: u8 = 3;
const SIGNAL: u8 = 4;

/// A value of a property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Flag(bool),
    Number(u64),
    Pids(Vec<u32>),
    Bits(Vec<u8>),
    Pairs(Vec<(String, String)>),
}

/// A name and its value.
pub type Property = (&'static str, Value);

/// Arguments of a call, with their signature.
#[derive(Default)]
pub struct Arguments {
    signature: String,
    bytes: Bytes,
}

impl Arguments {
    pub fn text(mut self, text: &str) -> Self {
        self.signature.push('s');
        self.bytes.text(text);
        self
    }

    pub fn flag(mut self, flag: bool) -> Self {
        self.signature.push('b');
        self.bytes.number(flag.into());
        self
    }

    pub fn properties(mut self, properties: &[Property]) -> Self {
        self.signature.push_str("a(sv)");
        self.bytes.array(8, |bytes| {
            for (name, value) in properties {
                bytes.align(8);
                bytes.text(name);
                bytes.value(value);
            }
        });
        self
    }

    /// An empty list of further units.
    pub fn no_units(mut self) -> Self {
        self.signature.push_str("a(sa(sv))");
        self.bytes.array(8, |_| {});
        self
    }
}

/// A message being written; every value is aligned to its size.
#[derive(Default)]
struct Bytes(Vec<u8>);

impl Bytes {
    fn align(&mut self, to: usize) {
        self.0.resize(self.0.len().next_multiple_of(to), 0);
    }

    fn number(&mut self, number: u32) {
        self.align(4);
        self.0.extend(number.to_ne_bytes());
    }

    fn length(&mut self, length: usize) {
        self.number(u32::try_from(length).expect("a message is short"));
    }

    fn text(&mut self, text: &str) {
        self.length(text.len());
        self.0.extend(text.as_bytes());
        self.0.push(0);
    }

    fn signature(&mut self, signature: &str) {
        self.0
            .push(u8::try_from(signature.len()).expect("a signature is short"));
        self.0.extend(signature.as_bytes());
        self.0.push(0);
    }

    /// An array whose elements are aligned to `to`; its length does not count the gap before the first.
    fn array(&mut self, to: usize, fill: impl FnOnce(&mut Self)) {
        self.number(0);
        let at = self.0.len();
        self.align(to);
        let start = self.0.len();
        fill(self);
        let length = u32::try_from(self.0.len() - start).expect("a message is short");
        self.0[at - 4..at].copy_from_slice(&length.to_ne_bytes());
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Text(text) => {
                self.signature("s");
                self.text(text);
            }
            Value::Flag(flag) => {
                self.signature("b");
                self.number((*flag).into());
            }
            Value::Number(number) => {
                self.signature("t");
                self.align(8);
                self.0.extend(number.to_ne_bytes());
            }
            Value::Pids(pids) => {
                self.signature("au");
                self.array(4, |bytes| pids.iter().for_each(|pid| bytes.number(*pid)));
            }
            Value::Bits(bits) => {
                self.signature("ay");
                self.array(1, |bytes| bytes.0.extend(bits));
            }
            Value::Pairs(pairs) => {
                self.signature("a(ss)");
                self.array(8, |bytes| {
                    for (one, two) in pairs {
                        bytes.align(8);
                        bytes.text(one);
                        bytes.text(two);
                    }
                });
            }
        }
    }

    /// A field of the header.
    fn field(&mut self, code: u8, signature: &str, text: &str) {
        self.align(8);
        self.0.push(code);
        self.signature(signature);
        match signature {
            "g" => self.signature(text),
            _ => self.text(text),
        }
    }
}

/// A message that has come.
#[derive(Debug, Default)]
pub struct Message {
    kind: u8,
    /// Serial number of the call that it answers.
    answers: u32,
    member: String,
    error: String,
    /// The texts of the body; numbers are passed over, and the rest from another type on.
    pub texts: Vec<String>,
}

/// Reads the parts of a message in their order.
struct Parts<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Parts<'a> {
    fn take(&mut self, count: usize) -> io::Result<&'a [u8]> {
        let end = self.at.checked_add(count).ok_or_else(malformed)?;
        let taken = self.bytes.get(self.at..end).ok_or_else(malformed)?;
        self.at = end;
        Ok(taken)
    }

    fn number(&mut self) -> io::Result<u32> {
        self.at = self.at.next_multiple_of(4);
        let bytes = self.take(4)?;
        Ok(u32::from_ne_bytes(bytes.try_into().expect("four bytes")))
    }

    fn text(&mut self) -> io::Result<String> {
        let length = self.number()? as usize;
        self.ended(length)
    }

    fn signature(&mut self) -> io::Result<String> {
        let length = self.take(1)?[0].into();
        self.ended(length)
    }

    /// A text and the zero byte behind it.
    fn ended(&mut self, length: usize) -> io::Result<String> {
        let text = String::from_utf8_lossy(self.take(length)?).into_owned();
        self.take(1)?;
        Ok(text)
    }
}

impl Message {
    fn read(kind: u8, fields: &[u8], body: &[u8]) -> io::Result<Self> {
        let mut message = Self {
            kind,
            ..Self::default()
        };
        let mut signature = String::new();
        let mut parts = Parts {
            bytes: fields,
            at: 0,
        };
        while parts.at < fields.len() {
            parts.at = parts.at.next_multiple_of(8);
            let code = parts.take(1)?[0];
            match (code, parts.signature()?.as_str()) {
                (3, "s") => message.member = parts.text()?,
                (4, "s") => message.error = parts.text()?,
                (5, "u") => message.answers = parts.number()?,
                (8, "g") => signature = parts.signature()?,
                (_, "s" | "o") => drop(parts.text()?),
                (_, "u") => drop(parts.number()?),
                (_, "g") => drop(parts.signature()?),
                _ => return Err(malformed()),
            }
        }
        let mut parts = Parts { bytes: body, at: 0 };
        for kind in signature.chars() {
            match kind {
                'u' => drop(parts.number()?),
                's' | 'o' => message.texts.push(parts.text()?),
                _ => break,
            }
        }
        Ok(message)
    }
}

/// The end of a call that did not work.
#[derive(Debug)]
pub enum CallError {
    /// The other side's error by its name, with its words.
    Refused {
        name: String,
        message: String,
    },
    Io(io::Error),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// An open connection, which is given up at its deadline.
pub struct Connection {
    stream: UnixStream,
    serial: u32,
    deadline: Instant,
}

impl Connection {
    /// Connects to the first address of a list (`unix:path=/a;unix:abstract=b`) that answers, as the user of this process.
    pub fn open(addresses: &str, timeout: Duration) -> io::Result<Self> {
        let mut last = io::Error::new(
            io::ErrorKind::InvalidInput,
            "it names no unix:path= or unix:abstract=",
        );
        for address in addresses.split(';').filter_map(address_of) {
            match address.and_then(|address| UnixStream::connect_addr(&address)) {
                Ok(stream) => {
                    let mut connection = Self {
                        stream,
                        serial: 0,
                        deadline: Instant::now() + timeout,
                    };
                    connection.authenticate()?;
                    return Ok(connection);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The user is known by the socket; the line repeats it in hexadecimal digits of its decimal ones. Both lines go at once: systemd passes over a
    /// first message that it reads together with BEGIN.
    fn authenticate(&mut self) -> io::Result<()> {
        let user = rustix::process::geteuid().as_raw().to_string();
        let digits: String = user.bytes().map(|byte| format!("{byte:02x}")).collect();
        self.write(format!("\0AUTH EXTERNAL {digits}\r\nBEGIN\r\n").as_bytes())?;
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && line.len() < LINE_BYTES_MAX {
            line.extend(self.read(1)?);
        }
        if !line.starts_with(b"OK") {
            let said = String::from_utf8_lossy(&line);
            let why = format!("it refuses user {user}: {}", said.trim_end());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
        Ok(())
    }

    /// Calls a method and waits for the answer.
    pub fn call(
        &mut self,
        target: &Target,
        member: &str,
        arguments: Arguments,
    ) -> Result<Message, CallError> {
        self.serial += 1;
        let mut head = Bytes(vec![ORDER, CALL, 0, 1]);
        head.length(arguments.bytes.0.len());
        head.number(self.serial);
        head.array(8, |head| {
            head.field(1, "o", target.path);
            head.field(2, "s", target.interface);
            head.field(3, "s", member);
            head.field(6, "s", target.name);
            if !arguments.signature.is_empty() {
                head.field(8, "g", &arguments.signature);
            }
        });
        head.align(8);
        head.0.extend(arguments.bytes.0);
        self.write(&head.0)?;
        loop {
            let message = self.next()?;
            if message.kind == SIGNAL || message.answers != self.serial {
                continue;
            }
            if message.kind == ERROR {
                return Err(CallError::Refused {
                    name: message.error,
                    message: message.texts.into_iter().next().unwrap_or_default(),
                });
            }
            return Ok(message);
        }
    }

    /// Waits for a signal of this name.
    pub fn signal(&mut self, member: &str) -> io::Result<Message> {
        loop {
            let message = self.next()?;
            if message.kind == SIGNAL && message.member == member {
                return Ok(message);
            }
        }
    }

    fn next(&mut self) -> io::Result<Message> {
        let head = self.read(16)?;
        if head[0] != ORDER {
            return Err(malformed());
        }
        let mut parts = Parts {
            bytes: &head,
            at: 4,
        };
        let body = parts.number()? as usize;
        parts.number()?;
        let fields = parts.number()? as usize;
        if body.max(fields) > MESSAGE_BYTES_MAX {
            return Err(malformed());
        }
        let rest = self.read(fields.next_multiple_of(8) + body)?;
        Message::read(
            head[1],
            &rest[..fields],
            &rest[fields.next_multiple_of(8)..],
        )
    }

    fn left(&self) -> io::Result<Option<Duration>> {
        match self.deadline.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(io::ErrorKind::TimedOut.into()),
            left => Ok(Some(left)),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.set_write_timeout(self.left()?)?;
        self.stream.write_all(bytes).map_err(late)
    }

    fn read(&mut self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        let mut got = 0;
        while got < count {
            self.stream.set_read_timeout(self.left()?)?;
            match self.stream.read(&mut bytes[got..]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(more) => got += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(late(error)),
            }
        }
        Ok(bytes)
    }
}

/// The object whose methods are called.
pub struct Target {
    pub name: &'static str,
    pub path: &'static str,
    pub interface: &'static str,
}

/// The end of a socket's time is EAGAIN.
fn late(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "it sent no D-Bus message")
}

/// The socket of one address; none for a way that is not a Unix socket.
fn address_of(address: &str) -> Option<io::Result<SocketAddr>> {
    let keys = address.strip_prefix("unix:")?;
    keys.split(',').find_map(|pair| match pair.split_once('=') {
        Some(("path", path)) => Some(SocketAddr::from_pathname(unescape(path))),
        Some(("abstract", name)) => Some(SocketAddr::from_abstract_name(unescape(name))),
        _ => None,
    })
}

/// Undoes `%2b`, as which an address has every unusual character.
fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).map(|digits| u8::from_str_radix(digits, 16)) {
            Some(Ok(byte)) => {
                bytes.push(byte);
                bytes.extend(&part.as_bytes()[2..]);
            }
            _ => {
                bytes.push(b'%');
                bytes.extend(part.as_bytes());
            }
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests;
