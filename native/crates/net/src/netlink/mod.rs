//! A minimal netlink client: messages and attributes, per-namespace sockets, batches and dumps.

pub mod attributes;
pub mod constants;
pub mod message;
pub mod socket;
