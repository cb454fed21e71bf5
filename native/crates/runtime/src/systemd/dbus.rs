//! A minimal D-Bus client for systemd. It supports connecting, method calls with replies, and
//! signals.

use std::io::{self, Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::time::{Duration, Instant};

/// The maximum size of an incoming message. Messages from systemd are a few kilobytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The maximum length of a line during authentication.
const LINE_BYTES_MAX: usize = 4096;
/// The byte order marker that starts a message. All peers on the local bus use the host's byte
/// order.
const BYTE_ORDER: u8 = if cfg!(target_endian = "little") {
    b'l'
} else {
    b'B'
};
const CALL: u8 = 1;
const ERROR: u8 = 3;
const SIGNAL: u8 = 4;

/// The value of a unit property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Flag(bool),
    Number(u64),
    Pids(Vec<u32>),
    Bits(Vec<u8>),
    Pairs(Vec<(String, String)>),
}

/// A property name and its value.
pub type Property = (&'static str, Value);

/// The encoded arguments of a method call, with their signature.
#[derive(Default)]
pub struct Arguments {
    signature: String,
    bytes: Encoder,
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

    /// Appends an empty list of auxiliary units.
    pub fn no_units(mut self) -> Self {
        self.signature.push_str("a(sa(sv))");
        self.bytes.array(8, |_| {});
        self
    }
}

/// A message encoder. Each value is aligned to its size.
#[derive(Default)]
struct Encoder(Vec<u8>);

impl Encoder {
    fn align(&mut self, alignment: usize) {
        self.0.resize(self.0.len().next_multiple_of(alignment), 0);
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

    /// Writes an array whose elements are aligned to `alignment`. The length excludes the padding
    /// before the first element.
    fn array(&mut self, alignment: usize, fill: impl FnOnce(&mut Self)) {
        self.number(0);
        let at = self.0.len();
        self.align(alignment);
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
                    for (first, second) in pairs {
                        bytes.align(8);
                        bytes.text(first);
                        bytes.text(second);
                    }
                });
            }
        }
    }

    /// Writes a header field.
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

/// A received message.
#[derive(Debug, Default)]
pub struct Message {
    kind: u8,
    /// The serial number of the call that this message replies to.
    reply_serial: u32,
    member: String,
    error: String,
    /// The strings in the body. Numbers are skipped, and parsing stops at the first value of any
    /// other type.
    pub texts: Vec<String>,
}

/// A decoder that reads the values in a message sequentially.
struct Decoder<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Decoder<'a> {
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
        self.nul_terminated(length)
    }

    fn signature(&mut self) -> io::Result<String> {
        let length = self.take(1)?[0].into();
        self.nul_terminated(length)
    }

    /// Reads a string of the given length and its terminating NUL.
    fn nul_terminated(&mut self, length: usize) -> io::Result<String> {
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
        let mut decoder = Decoder {
            bytes: fields,
            at: 0,
        };
        while decoder.at < fields.len() {
            decoder.at = decoder.at.next_multiple_of(8);
            let code = decoder.take(1)?[0];
            match (code, decoder.signature()?.as_str()) {
                (3, "s") => message.member = decoder.text()?,
                (4, "s") => message.error = decoder.text()?,
                (5, "u") => message.reply_serial = decoder.number()?,
                (8, "g") => signature = decoder.signature()?,
                (_, "s" | "o") => drop(decoder.text()?),
                (_, "u") => drop(decoder.number()?),
                (_, "g") => drop(decoder.signature()?),
                _ => return Err(malformed()),
            }
        }
        let mut decoder = Decoder { bytes: body, at: 0 };
        for kind in signature.chars() {
            match kind {
                'u' => drop(decoder.number()?),
                's' | 'o' => message.texts.push(decoder.text()?),
                _ => break,
            }
        }
        Ok(message)
    }
}

/// The error of a failed method call.
#[derive(Debug)]
pub enum CallError {
    /// The peer returned an error with this name and message.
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

/// An open connection. All operations fail once its deadline has passed.
pub struct Connection {
    stream: UnixStream,
    serial: u32,
    deadline: Instant,
}

impl Connection {
    /// Connects to the first reachable address in a list (`unix:path=/a;unix:abstract=b`) and
    /// authenticates as this process's user.
    pub fn open(addresses: &str, timeout: Duration) -> io::Result<Self> {
        let mut last_error = io::Error::new(
            io::ErrorKind::InvalidInput,
            "the bus address has no unix:path= or unix:abstract= entry",
        );
        for address in addresses.split(';').filter_map(parse_address) {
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
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Authenticates with the socket's credentials. The AUTH line repeats the UID as a hex-encoded
    /// decimal string. BEGIN is sent in the same write, because systemd skips a first message that
    /// it reads together with BEGIN.
    fn authenticate(&mut self) -> io::Result<()> {
        let user = rustix::process::geteuid().as_raw().to_string();
        let digits: String = user.bytes().map(|byte| format!("{byte:02x}")).collect();
        self.write(format!("\0AUTH EXTERNAL {digits}\r\nBEGIN\r\n").as_bytes())?;
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && line.len() < LINE_BYTES_MAX {
            line.extend(self.read(1)?);
        }
        if !line.starts_with(b"OK") {
            let response = String::from_utf8_lossy(&line);
            let reason = format!("the bus rejected user {user}: {}", response.trim_end());
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        Ok(())
    }

    /// Calls a method and waits for the reply.
    pub fn call(
        &mut self,
        target: &Target,
        member: &str,
        arguments: Arguments,
    ) -> Result<Message, CallError> {
        self.serial += 1;
        let mut header = Encoder(vec![BYTE_ORDER, CALL, 0, 1]);
        header.length(arguments.bytes.0.len());
        header.number(self.serial);
        header.array(8, |header| {
            header.field(1, "o", target.path);
            header.field(2, "s", target.interface);
            header.field(3, "s", member);
            header.field(6, "s", target.name);
            if !arguments.signature.is_empty() {
                header.field(8, "g", &arguments.signature);
            }
        });
        header.align(8);
        header.0.extend(arguments.bytes.0);
        self.write(&header.0)?;
        loop {
            let message = self.next()?;
            if message.kind == SIGNAL || message.reply_serial != self.serial {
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

    /// Waits for a signal with the given name.
    pub fn signal(&mut self, member: &str) -> io::Result<Message> {
        loop {
            let message = self.next()?;
            if message.kind == SIGNAL && message.member == member {
                return Ok(message);
            }
        }
    }

    fn next(&mut self) -> io::Result<Message> {
        let header = self.read(16)?;
        if header[0] != BYTE_ORDER {
            return Err(malformed());
        }
        let mut decoder = Decoder {
            bytes: &header,
            at: 4,
        };
        let body = decoder.number()? as usize;
        decoder.number()?;
        let fields = decoder.number()? as usize;
        if body.max(fields) > MESSAGE_BYTES_MAX {
            return Err(malformed());
        }
        let rest = self.read(fields.next_multiple_of(8) + body)?;
        Message::read(
            header[1],
            &rest[..fields],
            &rest[fields.next_multiple_of(8)..],
        )
    }

    fn time_remaining(&self) -> io::Result<Option<Duration>> {
        match self.deadline.saturating_duration_since(Instant::now()) {
            Duration::ZERO => Err(io::ErrorKind::TimedOut.into()),
            remaining => Ok(Some(remaining)),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.set_write_timeout(self.time_remaining()?)?;
        self.stream.write_all(bytes).map_err(to_timeout)
    }

    fn read(&mut self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; count];
        let mut received = 0;
        while received < count {
            self.stream.set_read_timeout(self.time_remaining()?)?;
            match self.stream.read(&mut bytes[received..]) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(length) => received += length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(to_timeout(error)),
            }
        }
        Ok(bytes)
    }
}

/// The object on which methods are called.
pub struct Target {
    pub name: &'static str,
    pub path: &'static str,
    pub interface: &'static str,
}

/// Converts EAGAIN, which is how a socket reports a timeout, to `TimedOut`.
fn to_timeout(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    }
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "received a malformed D-Bus message",
    )
}

/// Parses one bus address. Returns `None` if its transport is not a Unix socket.
fn parse_address(address: &str) -> Option<io::Result<SocketAddr>> {
    let keys = address.strip_prefix("unix:")?;
    keys.split(',').find_map(|pair| match pair.split_once('=') {
        Some(("path", path)) => Some(SocketAddr::from_pathname(unescape(path))),
        Some(("abstract", name)) => Some(SocketAddr::from_abstract_name(unescape(name))),
        _ => None,
    })
}

/// Decodes percent escapes such as `%2b`, which bus addresses use for special characters.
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
