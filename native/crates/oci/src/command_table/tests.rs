use super::*;
use crate::args;

#[test]
fn no_flag_is_ambiguous() {
    for (name, flags) in COMMANDS
        .iter()
        .map(|command| (command.name, command.flags))
        .chain([("(global)", GLOBAL)])
    {
        let flags = args::flags(flags);
        for (index, flag) in flags.iter().enumerate() {
            for other in &flags[index + 1..] {
                assert_ne!(flag.long, other.long, "{name}");
                assert!(
                    flag.short.is_none() || flag.short != other.short,
                    "{name}: -{:?}",
                    flag.short
                );
            }
        }
    }
}

#[test]
fn check_operands_validates_the_count() {
    let operands = |count: usize| vec!["x".to_owned(); count];
    for (name, good, bad) in [
        ("create", vec![1], vec![0, 2]),
        ("kill", vec![1, 2], vec![0, 3]),
        ("list", vec![0], vec![1]),
        ("exec", vec![1, 9], vec![0]),
    ] {
        let command = find(name).expect(name);
        for count in good {
            assert_eq!(
                check_operands(command, &operands(count)),
                Ok(()),
                "{name} {count}"
            );
        }
        for count in bad {
            assert!(
                check_operands(command, &operands(count)).is_err(),
                "{name} {count}"
            );
        }
    }
}
