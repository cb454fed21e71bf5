//! The names of actions, operators and flags in runtime-spec, and their kernel values.

/// The filter return values from <linux/seccomp.h>.
pub mod ret {
    pub const KILL_PROCESS: u32 = 0x8000_0000;
    pub const KILL_THREAD: u32 = 0x0000_0000;
    pub const TRAP: u32 = 0x0003_0000;
    pub const ERRNO: u32 = 0x0005_0000;
    pub const USER_NOTIF: u32 = 0x7fc0_0000;
    pub const TRACE: u32 = 0x7ff0_0000;
    pub const LOG: u32 = 0x7ffc_0000;
    pub const ALLOW: u32 = 0x7fff_0000;
    /// The mask for the action part of a return value.
    pub const ACTION: u32 = 0xffff_0000;
}

/// The largest errno that the kernel returns (include/linux/err.h).
pub const ERRNO_MAX: u32 = 4095;
/// The largest data value for TRACE, which is stored in the lower 16 bits of the return value.
const TRACE_DATA_MAX: u32 = 0xffff;
const EPERM: u32 = 1;

/// All supported actions, as `features` lists them.
pub const ACTIONS: [&str; 9] = [
    "SCMP_ACT_ALLOW",
    "SCMP_ACT_ERRNO",
    "SCMP_ACT_KILL",
    "SCMP_ACT_KILL_PROCESS",
    "SCMP_ACT_KILL_THREAD",
    "SCMP_ACT_LOG",
    "SCMP_ACT_NOTIFY",
    "SCMP_ACT_TRACE",
    "SCMP_ACT_TRAP",
];

/// All supported operators, as `features` lists them.
pub const OPERATORS: [&str; 7] = [
    "SCMP_CMP_EQ",
    "SCMP_CMP_GE",
    "SCMP_CMP_GT",
    "SCMP_CMP_LE",
    "SCMP_CMP_LT",
    "SCMP_CMP_MASKED_EQ",
    "SCMP_CMP_NE",
];

/// All supported flags and their bits (SECCOMP_FILTER_FLAG_* in <linux/seccomp.h>).
pub const FLAGS: [(&str, u32); 4] = [
    ("SECCOMP_FILTER_FLAG_TSYNC", TSYNC),
    ("SECCOMP_FILTER_FLAG_LOG", 1 << 1),
    ("SECCOMP_FILTER_FLAG_SPEC_ALLOW", SPEC_ALLOW),
    ("SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV", WAIT_KILLABLE_RECV),
];
pub const TSYNC: u32 = 1 << 0;
pub const SPEC_ALLOW: u32 = 1 << 2;
pub const NEW_LISTENER: u32 = 1 << 3;
pub const WAIT_KILLABLE_RECV: u32 = 1 << 5;

/// How an argument is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// `argument & value == valueTwo & value`
    MaskedEqual,
}

/// Parses an operator name.
pub fn operator(name: &str) -> Option<Operator> {
    Some(match name {
        "SCMP_CMP_EQ" => Operator::Equal,
        "SCMP_CMP_NE" => Operator::NotEqual,
        "SCMP_CMP_LT" => Operator::Less,
        "SCMP_CMP_LE" => Operator::LessOrEqual,
        "SCMP_CMP_GT" => Operator::Greater,
        "SCMP_CMP_GE" => Operator::GreaterOrEqual,
        "SCMP_CMP_MASKED_EQ" => Operator::MaskedEqual,
        _ => return None,
    })
}

/// Converts an action to a filter return value. An action that takes an errno defaults to EPERM.
/// The error describes why the action is invalid.
pub fn action(name: &str, errno: Option<u32>) -> Result<u32, String> {
    let value = match name {
        "SCMP_ACT_ERRNO" => return with_data(name, ret::ERRNO, errno, ERRNO_MAX),
        "SCMP_ACT_TRACE" => return with_data(name, ret::TRACE, errno, TRACE_DATA_MAX),
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => ret::KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => ret::KILL_PROCESS,
        "SCMP_ACT_TRAP" => ret::TRAP,
        "SCMP_ACT_NOTIFY" => ret::USER_NOTIF,
        "SCMP_ACT_LOG" => ret::LOG,
        "SCMP_ACT_ALLOW" => ret::ALLOW,
        _ => {
            return Err(format!(
                "action {name:?} is not one of {}",
                ACTIONS.join(", ")
            ));
        }
    };
    match errno {
        // runtime-spec ("seccomp") requires an error if an errno is set for an action that takes
        // none.
        Some(errno) => Err(format!(
            "action {name:?} takes no errno, but {errno} is specified"
        )),
        None => Ok(value),
    }
}

fn with_data(name: &str, action: u32, errno: Option<u32>, data_max: u32) -> Result<u32, String> {
    match errno.unwrap_or(EPERM) {
        errno if errno <= data_max => Ok(action | errno),
        errno => Err(format!(
            "errno {errno} of action {name:?} exceeds {data_max}"
        )),
    }
}
