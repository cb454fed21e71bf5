//! The system call filter of a configuration (config-linux.md "Seccomp"), before it is compiled.

use super::field::{Field, config_struct, wrapping};
use serde::{Deserialize, Deserializer, Serialize};

config_struct! {
    /// A seccomp profile. Actions, operators and architectures use libseccomp's names, such as
    /// `SCMP_ACT_ERRNO`.
    pub struct Seccomp {
        pub default_action: String,
        /// Defaults to EPERM.
        pub default_errno_ret: Option<u32>,
        pub architectures: Vec<String>,
        /// Absent differs from empty, because runc applies its default flags only if the field is
        /// absent.
        pub flags: Option<Vec<String>>,
        /// The socket to which the seccomp notification descriptor is sent.
        pub listener_path: String,
        pub listener_metadata: String,
        pub syscalls: Vec<Syscall>,
    }
}

config_struct! {
    /// One rule for several system calls.
    pub struct Syscall {
        pub names: Vec<String>,
        pub action: String,
        pub errno_ret: Option<u32>,
        pub args: Vec<SyscallArg>,
    }
}

/// A condition on one argument. All conditions of a rule must hold. A negative value is read as its
/// two's complement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SyscallArg {
    /// The argument's position, from 0 to 5.
    pub index: u32,
    #[serde(deserialize_with = "wrapping")]
    pub value: u64,
    /// The value to compare with under the mask `value`, for `SCMP_CMP_MASKED_EQ`.
    #[serde(deserialize_with = "wrapping")]
    pub value_two: u64,
    pub op: String,
}

impl Field for SyscallArg {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from)
    }
}
