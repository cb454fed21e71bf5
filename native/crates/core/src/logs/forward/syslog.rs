//! Encodes syslog messages as Docker does.

use super::{Record, severity};
use crate::logs::record::Timestamp;
use shoal_protocol::log_forward::SyslogHeader;

const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

/// The parts of a message's header that are the same for every record.
pub(super) struct Sender<'a> {
    pub hostname: &'a str,
    pub tag: &'a str,
    pub facility: u8,
    pub header: SyslogHeader,
    pub is_tls: bool,
}

impl Sender<'_> {
    /// Returns one message, with its time in the zone that is `offset` seconds ahead of UTC.
    pub(super) fn encode(&self, record: &Record<'_>, offset: i64) -> Vec<u8> {
        let Self { hostname, tag, .. } = self;
        let priority = u32::from(self.facility) * 8 + u32::from(severity(record.stream));
        let pid = std::process::id();
        let local = Timestamp {
            seconds: record.time.seconds + offset,
            nanoseconds: 0,
        };
        let local = local.rfc3339();
        let local = local.trim_end_matches('Z');
        let rfc5424 = |fraction: &str| {
            let zone = format_zone(offset);
            format!("<{priority}>1 {local}{fraction}{zone} {hostname} {tag} {pid} {tag} - ")
        };
        let header = match self.header {
            SyslogHeader::Unix => format!("<{priority}>{} {tag}[{pid}]: ", stamp(local)),
            SyslogHeader::Rfc3164 => {
                format!("<{priority}>{} {hostname} {tag}[{pid}]: ", stamp(local))
            }
            SyslogHeader::Rfc5424 => rfc5424(""),
            SyslogHeader::Rfc5424micro => {
                rfc5424(&format!(".{:06}", record.time.nanoseconds / 1000))
            }
        };
        let message = [header.as_bytes(), record.line, b"\n"].concat();
        match self.header {
            // RFC 5425 puts the length before each message.
            SyslogHeader::Rfc5424 | SyslogHeader::Rfc5424micro if self.is_tls => {
                [format!("{} ", message.len()).as_bytes(), &message].concat()
            }
            _ => message,
        }
    }
}

/// Converts `2026-03-05T07:08:09` to `Mar  5 07:08:09`.
fn stamp(time: &str) -> String {
    let (date, clock) = time.split_once('T').unwrap_or_default();
    let mut numbers = date.rsplit('-').map(|part| part.parse().unwrap_or(1));
    let (day, month): (usize, usize) = (numbers.next().unwrap_or(1), numbers.next().unwrap_or(1));
    format!("{} {day:2} {clock}", MONTHS[(month + 11) % 12])
}

fn format_zone(offset: i64) -> String {
    let minutes = offset.abs() / 60;
    match offset.signum() {
        0 => "Z".to_owned(),
        1 => format!("+{:02}:{:02}", minutes / 60, minutes % 60),
        _ => format!("-{:02}:{:02}", minutes / 60, minutes % 60),
    }
}

/// Returns how many seconds the host's time zone is ahead of UTC at `time`.
pub(super) fn utc_offset(time: Timestamp) -> i64 {
    // SAFETY: All zeros is a valid `tm`, and localtime_r only accesses the two values that it is given.
    unsafe {
        let mut local: libc::tm = std::mem::zeroed();
        libc::localtime_r(&raw const time.seconds, &raw mut local);
        local.tm_gmtoff
    }
}
