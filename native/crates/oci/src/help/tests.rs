use super::*;

#[test]
fn help_lists_every_command_and_flag() {
    let whole = program("x");
    for entry in COMMANDS {
        assert!(whole.contains(entry.name));
        let own = command("x", entry);
        assert!(own.starts_with("NAME:\n"), "{}", entry.name);
        assert_eq!(
            own.lines()
                .nth(1)
                .map(|line| line.trim().starts_with(&format!("x {}", entry.name))),
            Some(true)
        );
        for flag in args::flags(entry.flags) {
            assert!(
                own.contains(&format!("--{}", flag.long)),
                "{} {}",
                entry.name,
                flag.long
            );
        }
    }
}

#[test]
fn version_output_uses_the_runc_format() {
    let text = version("runc");
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("runc version 0."));
    assert!(lines[1].starts_with("commit: "));
    assert!(lines[2].starts_with("spec: 1."));
}
