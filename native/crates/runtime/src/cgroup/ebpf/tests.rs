use super::super::devices::{rules, tests::rule};
use super::*;
use shoal_protocol::oci::DeviceRule;

/// Runs a program on one request. This interpreter supports only the opcodes that `assemble` emits.
fn run(program: &[Instruction], kind: i32, bits: i32, major: u32, minor: u32) -> bool {
    let context = [(bits << 16 | kind).cast_unsigned(), major, minor];
    let mut registers = [0u64; 11];
    let mut at = 0;
    for _ in 0..program.len() {
        let now = program[at];
        let (to, from) = (
            usize::from(now.registers & 15),
            usize::from(now.registers >> 4),
        );
        let immediate = i64::from(now.immediate).cast_unsigned();
        let mut jump = false;
        match now.code {
            LOAD_WORD => {
                registers[to] = context[usize::try_from(now.offset / 4).expect("a word")].into()
            }
            MOVE => registers[to] = immediate,
            MOVE_REGISTER => registers[to] = registers[from],
            AND => registers[to] &= immediate,
            SHIFT_RIGHT => registers[to] >>= immediate,
            JUMP_UNEQUAL => jump = registers[to] != immediate,
            JUMP_EQUAL => jump = registers[to] == immediate,
            EXIT => return registers[0] == 1,
            other => panic!("an operation {other:#x} that no program of ours has"),
        }
        at += 1;
        if jump {
            at += usize::try_from(now.offset).expect("forward only");
        }
    }
    panic!("the program does not end");
}

/// A simple reference implementation of the rule semantics.
fn reference_allows(rules: &[Rule], kind: Kind, requested: u8, major: u32, minor: u32) -> bool {
    [READ, WRITE, MKNOD]
        .into_iter()
        .filter(|right| requested & right != 0)
        .all(|right| {
            rules
                .iter()
                .rev()
                .find(|rule| {
                    rule.rights & right != 0
                        && rule.devices.is_none_or(|devices| {
                            devices.kind == kind
                                && devices.major.is_none_or(|number| number == major)
                                && devices.minor.is_none_or(|number| number == minor)
                        })
                })
                .is_some_and(|rule| rule.allow)
        })
}

fn sets() -> Vec<Vec<DeviceRule>> {
    let deny = rule(false, "a", (-1, -1), "rwm");
    vec![
        vec![],
        vec![deny.clone()],
        vec![rule(true, "a", (-1, -1), "rwm")],
        vec![
            rule(true, "a", (-1, -1), "rwm"),
            rule(false, "b", (8, -1), "w"),
        ],
        vec![deny.clone(), rule(true, "c", (10, 229), "rw")],
        vec![
            rule(true, "c", (5, -1), "rwm"),
            rule(false, "c", (5, 4), "w"),
        ],
        vec![
            rule(true, "b", (8, 0), "r"),
            rule(true, "b", (8, 0), "w"),
            rule(false, "b", (-1, 0), "m"),
        ],
        vec![rule(true, "c", (10, 229), "rw"), deny],
    ]
}

#[test]
fn assembled_program_matches_the_reference_implementation() {
    let mut checked = 0;
    for configured in sets() {
        let rules = rules(&configured).expect("rules");
        let program = assemble(&rules);
        for kind in [Kind::Char, Kind::Block] {
            let number = if kind == Kind::Char { CHAR } else { BLOCK };
            for requested in 1..=ALL_RIGHTS {
                for major in [1, 5, 7, 8, 10, 136, 4095] {
                    for minor in [0, 3, 4, 9, 229, 0xf_ffff] {
                        assert_eq!(
                            run(&program, number, rights(requested), major, minor),
                            reference_allows(&rules, kind, requested, major, minor),
                            "{configured:?}: {kind:?} {major}:{minor} {requested:#b}"
                        );
                        checked += 1;
                    }
                }
            }
        }
    }
    assert_eq!(checked, sets().len() * 2 * 7 * 7 * 6);
}

#[test]
fn allows_everything_only_if_no_deny_rule_follows() {
    let all: Vec<bool> = sets()
        .iter()
        .map(|configured| allows_everything(&rules(configured).expect("rules")))
        .collect();
    assert_eq!(all, [false, false, true, false, false, false, false, false]);
}
