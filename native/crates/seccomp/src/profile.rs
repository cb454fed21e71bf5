//! Parses and validates a profile, converting each rule to alternative sets of conditions. Errors
//! name the field and its value.

use crate::arch::{Arch, Listed};
use crate::names::{self, Operator, ret};
use shoal_protocol::Failure;
use shoal_protocol::oci::{Seccomp, Syscall, SyscallArg};

/// The maximum number of arguments of a system call.
pub const ARGUMENTS_MAX: u32 = 6;
/// The maximum length of a system call name. The longest name in Linux has 28 bytes.
const NAME_BYTES_MAX: usize = 64;
/// The maximum of names times conditions, summed over all rules. This is forty times the size of
/// Docker's profile, and more than a program of 4096 instructions can hold.
const CASES_MAX: usize = 20_000;

/// A comparison on one system call argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Condition {
    /// The index of the argument, from 0 to 5.
    pub argument: u32,
    pub operator: Operator,
    pub value: u64,
    /// For `MaskedEqual`, the value to compare with. `value` is then the mask.
    pub second: u64,
}

/// A rule. Its action applies to the named calls if all conditions of any one alternative are true.
#[derive(Debug)]
pub struct Rule<'a> {
    pub names: &'a [String],
    pub action: u32,
    /// If this is empty, the rule is unconditional.
    pub alternatives: Vec<Vec<Condition>>,
}

/// A validated profile.
#[derive(Debug)]
pub struct Profile<'a> {
    pub default: u32,
    /// The architectures without duplicates, starting with the native one.
    pub architectures: Vec<Arch>,
    pub rules: Vec<Rule<'a>>,
    /// The SECCOMP_FILTER_FLAG_* bits.
    pub flags: u32,
}

fn invalid_field(field: &str, reason: impl Into<String>) -> Failure {
    Failure::invalid(format!("reading linux.seccomp.{field}"), reason)
}

/// Parses a profile for a host with architecture `native`.
pub fn read(config: &Seccomp, native: Arch) -> Result<Profile<'_>, Failure> {
    let default = names::action(&config.default_action, config.default_errno_ret)
        .map_err(|reason| invalid_field("defaultAction", reason))?;
    if default == ret::USER_NOTIF {
        // The process needs system calls to hand over the listener, and those calls would block
        // waiting for it. runc rejects this too.
        return Err(invalid_field(
            "defaultAction",
            "SCMP_ACT_NOTIFY as the default action would block the container's startup; use it for individual system calls",
        ));
    }
    let cases = |rule: &Syscall| rule.names.len().saturating_mul(rule.args.len().max(1));
    if config
        .syscalls
        .iter()
        .fold(0, |sum: usize, rule| sum.saturating_add(cases(rule)))
        > CASES_MAX
    {
        let reason = format!("the number of names and conditions exceeds the limit of {CASES_MAX}");
        return Err(invalid_field("syscalls", reason));
    }
    let rules = (0..)
        .zip(&config.syscalls)
        .map(|(index, rule)| read_rule(index, rule))
        .collect::<Result<Vec<_>, _>>()?;
    let notifies = rules.iter().any(|rule| rule.action == ret::USER_NOTIF);
    if notifies && config.listener_path.is_empty() {
        return Err(invalid_field(
            "listenerPath",
            "the path is empty, but SCMP_ACT_NOTIFY requires a listener",
        ));
    }
    Ok(Profile {
        default,
        architectures: architectures(&config.architectures, native)?,
        rules,
        flags: flags(config, notifies)?,
    })
}

fn architectures(names: &[String], native: Arch) -> Result<Vec<Arch>, Failure> {
    let mut all = vec![native];
    for name in names {
        match Arch::named(name) {
            Some(Listed::Supported(arch)) if !all.contains(&arch) => all.push(arch),
            // Skip duplicates and foreign architectures. A foreign system call cannot occur on this
            // host.
            Some(_) => {}
            None => {
                return Err(invalid_field(
                    "architectures",
                    format!(
                        "{name:?} is not a known architecture; use a name such as SCMP_ARCH_X86_64"
                    ),
                ));
            }
        }
    }
    Ok(all)
}

fn flags(config: &Seccomp, notifies: bool) -> Result<u32, Failure> {
    let mut all = if notifies { names::NEW_LISTENER } else { 0 };
    let Some(names) = &config.flags else {
        // Default to SPEC_ALLOW, as runc does. Otherwise, older kernels disable speculative store
        // bypass for filtered processes.
        return Ok(all | names::SPEC_ALLOW);
    };
    for name in names {
        match names::FLAGS.iter().find(|(known, _)| known == name) {
            // TSYNC is unnecessary, because a single thread loads the filter and exec leaves no
            // others. The kernel also rejects it in combination with a listener.
            Some((_, names::TSYNC)) => {}
            // This flag has no meaning without a listener, and the kernel would reject it.
            Some((_, names::WAIT_KILLABLE_RECV)) if !notifies => {}
            Some((_, bit)) => all |= bit,
            None => {
                let known = names::FLAGS.map(|(name, _)| name).join(", ");
                return Err(invalid_field(
                    "flags",
                    format!("{name:?} is not one of {known}"),
                ));
            }
        }
    }
    Ok(all)
}

fn read_rule(index: usize, rule: &Syscall) -> Result<Rule<'_>, Failure> {
    let invalid_rule_field =
        |field: &str, reason: String| invalid_field(&format!("syscalls[{index}].{field}"), reason);
    let action = names::action(&rule.action, rule.errno_ret)
        .map_err(|reason| invalid_rule_field("action", reason))?;
    if rule.names.is_empty() {
        return Err(invalid_rule_field("names", "it is empty".to_owned()));
    }
    for name in &rule.names {
        if !is_name(name) {
            let reason = format!("{name:?} is not a valid system call name");
            return Err(invalid_rule_field("names", reason));
        }
        if action == ret::USER_NOTIF && name == "write" {
            // Startup uses write(2) to report the listener to the parent. runc and crun reject this
            // too.
            let reason = "SCMP_ACT_NOTIFY cannot be used for the write syscall".to_owned();
            return Err(invalid_rule_field("names", reason));
        }
    }
    let conditions = rule
        .args
        .iter()
        .map(|arg| read_condition(arg).map_err(|reason| invalid_rule_field("args", reason)))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(Rule {
        names: &rule.names,
        action,
        alternatives: alternatives(conditions),
    })
}

/// Returns whether a name is well-formed. A well-formed but unknown name may belong to another
/// kernel. Anything else is an error.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    !name.is_empty() && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed)
}

fn read_condition(arg: &SyscallArg) -> Result<Condition, String> {
    if arg.index >= ARGUMENTS_MAX {
        return Err(format!("index {} is not in 0..5", arg.index));
    }
    let operator = names::operator(&arg.op).ok_or_else(|| {
        let known = names::OPERATORS.join(", ");
        format!("op {:?} is not one of {known}", arg.op)
    })?;
    Ok(Condition {
        argument: arg.index,
        operator,
        value: arg.value,
        second: arg.value_two,
    })
}

/// Groups a rule's conditions into alternatives. Normally all conditions must be true. If two refer
/// to the same argument, any one condition is enough. runc behaves this way, and existing profiles
/// rely on it.
fn alternatives(conditions: Vec<Condition>) -> Vec<Vec<Condition>> {
    let mut seen = [false; ARGUMENTS_MAX as usize];
    let has_repeated_argument = conditions
        .iter()
        .any(|condition| std::mem::replace(&mut seen[condition.argument as usize], true));
    let mut all = if has_repeated_argument {
        conditions.into_iter().map(|item| vec![item]).collect()
    } else {
        vec![conditions]
    };
    for alternative in &mut all {
        // A masked comparison with an empty mask is always true.
        let is_significant =
            |item: &Condition| item.operator != Operator::MaskedEqual || item.value != 0;
        alternative.retain(is_significant);
    }
    // An alternative without conditions always matches, which makes the rule unconditional.
    if all.iter().any(Vec::is_empty) {
        return Vec::new();
    }
    all
}
