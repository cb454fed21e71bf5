use super::*;

pub fn rule(allow: bool, kind: &str, numbers: (i64, i64), access: &str) -> DeviceRule {
    DeviceRule {
        allow,
        kind: kind.into(),
        major: Some(numbers.0),
        minor: Some(numbers.1),
        access: access.into(),
    }
}

fn listed(configured: &[DeviceRule]) -> List {
    // Leave out the defaults, so that only the configured rules are compared.
    let rules = rules(configured).expect("rules");
    List::new(&rules[..rules.len() - DEFAULTS.len()]).expect("a list")
}

#[test]
fn rules_become_a_list_of_exceptions_on_v1() {
    let deny_all = rule(false, "a", (-1, -1), "rwm");
    for (configured, want) in [
        (vec![], "deny:"),
        (vec![rule(true, "", (-1, -1), "rwm")], "allow:"),
        (
            vec![
                deny_all.clone(),
                rule(true, "c", (10, 200), "r"),
                rule(true, "c", (10, 200), "w"),
            ],
            "deny:c 10:200 rw",
        ),
        (
            vec![
                deny_all.clone(),
                rule(true, "c", (10, 200), "rwm"),
                rule(false, "c", (10, -1), "w"),
            ],
            "deny:c 10:200 rm",
        ),
        (
            vec![
                rule(true, "a", (-1, -1), "rwm"),
                rule(false, "b", (8, -1), "w"),
            ],
            "allow:b 8:* w",
        ),
        // Type `a` with a device number matches that number for both types, not all devices.
        (vec![rule(true, "a", (7, 0), "r")], "deny:c 7:0 r,b 7:0 r"),
        (vec![rule(true, "a", (-1, -1), "r")], "deny:c *:* r,b *:* r"),
        // runc's tests use this access string.
        (vec![deny_all, rule(false, "c", (1, 11), "rwa")], "deny:"),
    ] {
        let list = listed(&configured);
        let lines: Vec<String> = list
            .exceptions
            .iter()
            .map(|(devices, rights)| format_entry(devices, *rights))
            .collect();
        let default = if list.allow { "allow" } else { "deny" };
        assert_eq!(
            format!("{default}:{}", lines.join(",")),
            want,
            "{configured:?}"
        );
    }
}

#[test]
fn unenforceable_rules_are_rejected_with_the_field_name() {
    for (bad, field) in [
        (rule(true, "p", (1, 1), "r"), "devices[0].type"),
        (rule(true, "c", (-2, 1), "r"), "devices[0].major"),
        (rule(true, "c", (1, 1 << 40), "r"), "devices[0].minor"),
        (rule(true, "c", (1, 1), ""), "devices[0].access"),
        (rule(true, "c", (1, 1), "x"), "devices[0].access"),
    ] {
        let refused = rules(&[bad]).expect_err(field);
        assert!(refused.to_string().contains(field), "{refused}");
    }
    let partial = [
        rule(true, "c", (5, -1), "rwm"),
        rule(false, "c", (5, 1), "w"),
    ];
    let rules = rules(&partial).expect("rules");
    assert!(
        List::new(&rules).is_err(),
        "a part cannot be taken back on v1"
    );
}

#[test]
fn change_never_denies_access_that_both_lists_allow() {
    let held = List::parse("c 1:3 rwm\nc 1:5 rwm\nb *:* m\n").expect("a list");
    let wanted = List::parse("c 1:3 rwm\nc 1:5 r\nc 7:* rw\nb *:* m\n").expect("a list");
    assert_eq!(
        change(Some(&held), &wanted),
        ListChange {
            deny_first: false,
            deny: vec!["c 1:5 wm".into()],
            allow: vec!["c 7:* rw".into()],
        }
    );
    let fresh = change(None, &wanted);
    assert!(fresh.deny_first && fresh.deny == ["a"] && fresh.allow.len() == 4);
    let open = List::parse("a *:* rwm\n").expect("a list");
    assert!(open.allow);
    assert_eq!(change(Some(&held), &open).allow, ["a"]);
}
