//! The settings of the log drivers that send records to a receiver: syslog, gelf and fluentd.

use crate::calls::LogMode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where and how the records of a container are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogForward {
    pub receiver: Receiver,
    pub format: Format,
    pub mode: LogMode,
    /// The size of the buffer used in non-blocking mode, in bytes.
    pub max_buffer_bytes: u64,
    /// How often a record is sent again after a wait, before it is dropped. `None` has no limit.
    pub retries_max: Option<u32>,
    pub retry_wait_ms: u64,
    /// The wait grows by half with each retry, up to this value.
    pub retry_wait_ms_max: u64,
    /// How long a write or an acknowledgement may take.
    pub timeout_ms: Option<u64>,
    /// How long an acknowledgement may take, instead of `timeout_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_timeout_ms: Option<u64>,
    /// The age at which a connection is replaced, so that a changed address is noticed.
    pub reconnect_interval_ms: Option<u64>,
}

/// The address of a log receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Receiver {
    Udp {
        host: String,
        port: u16,
    },
    Tcp {
        host: String,
        port: u16,
    },
    Tls {
        host: String,
        port: u16,
        tls: Tls,
    },
    Unix {
        path: String,
    },
    Unixgram {
        path: String,
    },
    /// The host's syslog socket, such as /dev/log.
    Local,
}

/// The paths of PEM files on the host. Without `ca_file`, the host's certificates are trusted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Tls {
    pub ca_file: Option<String>,
    pub cert_file: Option<String>,
    pub key_file: Option<String>,
    pub skip_verify: bool,
}

/// The encoding of a record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "lowercase",
    rename_all_fields = "camelCase"
)]
pub enum Format {
    Syslog {
        tag: String,
        facility: u8,
        header: SyslogHeader,
    },
    Gelf {
        /// The additional fields of every message. Their names begin with an underscore.
        fields: BTreeMap<String, String>,
        compression: GelfCompression,
        compression_level: u32,
    },
    Fluentd {
        tag: String,
        fields: BTreeMap<String, String>,
        sub_second_precision: bool,
        request_ack: bool,
    },
}

/// The values of the option `syslog-format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SyslogHeader {
    /// RFC 3164 without the hostname.
    Unix,
    Rfc3164,
    Rfc5424,
    Rfc5424micro,
}

/// The compression of GELF datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GelfCompression {
    Gzip,
    Zlib,
    None,
}
