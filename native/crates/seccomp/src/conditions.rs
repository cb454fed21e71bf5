//! Compiles conditions on 64-bit arguments to BPF. The upper word is compared first, and the lower
//! word only if that does not decide the result.

use crate::bpf_asm::{
    AND, ARGUMENTS, JUMP_AT_LEAST, JUMP_EQUAL, JUMP_GREATER, LOAD, RETURN, jump, plain,
};
use crate::names::Operator;
use crate::profile::Condition;

/// A symbolic jump target, which is resolved once the length of the comparison is known.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Branch {
    /// The next instruction.
    Next,
    /// The condition is true, so continue after the comparison.
    Holds,
    /// The condition is false, so continue with the next alternative.
    Fails,
}

/// An instruction of a comparison. An instruction that is not a jump has `Next` for both targets.
struct Step {
    code: u16,
    k: u32,
    jt: Branch,
    jf: Branch,
}

/// Appends code that returns `action` if all conditions are true, and falls through otherwise.
/// There are at most 6 conditions of at most 6 instructions each, so every jump is short.
pub fn alternative(
    conditions: &[Condition],
    action: u32,
    is_32_bit: bool,
    out: &mut Vec<libc::sock_filter>,
) {
    let blocks: Vec<Vec<Step>> = conditions
        .iter()
        .map(|condition| comparison(condition, is_32_bit))
        .collect();
    let mut remaining: usize = blocks.iter().map(Vec::len).sum();
    for block in blocks {
        let length = block.len();
        for (at, step) in block.into_iter().enumerate() {
            let to = |to: Branch| {
                let distance = match to {
                    Branch::Next => 0,
                    Branch::Holds => length - at - 1,
                    // Skip the remaining instructions and the return.
                    Branch::Fails => remaining - at,
                };
                u8::try_from(distance).expect("an alternative is shorter than a short jump")
            };
            let instruction = match step.code {
                LOAD | AND => plain(step.code, step.k),
                code => jump(code, step.k, to(step.jt), to(step.jf)),
            };
            out.push(instruction);
        }
        remaining -= length;
    }
    out.push(plain(RETURN, action));
}

/// The maximum number of values in one sequence of tests, so that the first jump can still reach
/// the return.
pub const VALUES_MAX: usize = 250;

/// Appends code that returns `action` if the argument equals one of the values, and falls through
/// otherwise. There must be at most `VALUES_MAX` values, all with the same upper word.
pub fn one_of(
    argument: u32,
    values: &[u64],
    action: u32,
    is_32_bit: bool,
    out: &mut Vec<libc::sock_filter>,
) {
    let low = ARGUMENTS + argument * 8;
    let short_offset = |distance: usize| {
        u8::try_from(distance).expect("a run of values is shorter than a short jump")
    };
    if !is_32_bit {
        let (upper, _) = split_words(values[0]);
        out.push(plain(LOAD, low + 4));
        // Skip the load, the tests and the return.
        out.push(jump(JUMP_EQUAL, upper, 0, short_offset(values.len() + 2)));
    }
    out.push(plain(LOAD, low));
    for (remaining, value) in (0..values.len()).rev().zip(values) {
        let (_, lower) = split_words(*value);
        out.push(jump(
            JUMP_EQUAL,
            lower,
            short_offset(remaining),
            u8::from(remaining == 0),
        ));
    }
    out.push(plain(RETURN, action));
}

fn comparison(condition: &Condition, is_32_bit: bool) -> Vec<Step> {
    use Branch::{Fails, Holds, Next};
    let low = ARGUMENTS + condition.argument * 8;
    let (upper, lower) = split_words(condition.value);
    let step = |code, k, jt, jf| Step { code, k, jt, jf };
    let load = |offset| step(LOAD, offset, Next, Next);
    // The steps that compare the upper word, and those that compare the lower word.
    let (on_upper, on_lower) = match condition.operator {
        Operator::Equal => (
            vec![step(JUMP_EQUAL, upper, Next, Fails)],
            vec![step(JUMP_EQUAL, lower, Holds, Fails)],
        ),
        Operator::NotEqual => (
            vec![step(JUMP_EQUAL, upper, Next, Holds)],
            vec![step(JUMP_EQUAL, lower, Fails, Holds)],
        ),
        Operator::Greater => (
            vec![
                step(JUMP_GREATER, upper, Holds, Next),
                step(JUMP_EQUAL, upper, Next, Fails),
            ],
            vec![step(JUMP_GREATER, lower, Holds, Fails)],
        ),
        Operator::GreaterOrEqual => (
            vec![
                step(JUMP_GREATER, upper, Holds, Next),
                step(JUMP_EQUAL, upper, Next, Fails),
            ],
            vec![step(JUMP_AT_LEAST, lower, Holds, Fails)],
        ),
        Operator::Less => (
            vec![
                step(JUMP_GREATER, upper, Fails, Next),
                step(JUMP_EQUAL, upper, Next, Holds),
            ],
            vec![step(JUMP_AT_LEAST, lower, Fails, Holds)],
        ),
        Operator::LessOrEqual => (
            vec![
                step(JUMP_GREATER, upper, Fails, Next),
                step(JUMP_EQUAL, upper, Next, Holds),
            ],
            vec![step(JUMP_GREATER, lower, Fails, Holds)],
        ),
        Operator::MaskedEqual => {
            let (expected_upper, expected_lower) = split_words(condition.second & condition.value);
            (
                vec![
                    step(AND, upper, Next, Next),
                    step(JUMP_EQUAL, expected_upper, Next, Fails),
                ],
                vec![
                    step(AND, lower, Next, Next),
                    step(JUMP_EQUAL, expected_lower, Holds, Fails),
                ],
            )
        }
    };
    let mut steps = Vec::with_capacity(6);
    if !is_32_bit {
        steps.push(load(low + 4));
        steps.extend(on_upper);
    }
    steps.push(load(low));
    steps.extend(on_lower);
    steps
}

fn split_words(value: u64) -> (u32, u32) {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "truncation to the lower word is intended"
    )]
    ((value >> 32) as u32, value as u32)
}
