use super::*;

#[test]
fn io_priority_combines_class_and_level() {
    let wanted = |class: &str, priority| oci::IoPriority {
        class: class.into(),
        priority,
    };
    assert_eq!(
        io_priority(&wanted("IOPRIO_CLASS_BE", 4)).expect("value"),
        2 << 13 | 4
    );
    for bad in [wanted("IOPRIO_CLASS_X", 0), wanted("IOPRIO_CLASS_RT", 8)] {
        assert!(io_priority(&bad).is_err(), "{bad:?}");
    }
}

#[test]
fn scheduler_rejects_incompatible_settings() {
    let wanted = |policy: &str| oci::Scheduler {
        policy: policy.into(),
        ..oci::Scheduler::default()
    };
    assert_eq!(
        scheduler(&wanted("SCHED_BATCH"))
            .expect("value")
            .sched_policy,
        3
    );
    let mut fifo = wanted("SCHED_FIFO");
    fifo.priority = 10;
    assert_eq!(scheduler(&fifo).expect("value").sched_priority, 10);
    fifo.policy = "SCHED_OTHER".into();
    assert!(scheduler(&fifo).is_err());
    let mut nice = wanted("SCHED_OTHER");
    nice.nice = 20;
    assert!(scheduler(&nice).is_err());
    let mut deadline = wanted("SCHED_BATCH");
    deadline.runtime = 1;
    assert!(scheduler(&deadline).is_err());
    assert!(scheduler(&wanted("SCHED_NOPE")).is_err());
}

#[test]
fn cpu_list_parses_ranges_and_rejects_invalid_input() {
    assert_eq!(cpu_list("initial", " 0-2, 5").expect("cpus"), [0, 1, 2, 5]);
    assert_eq!(cpu_list("initial", "").expect("none"), [] as [usize; 0]);
    for bad in ["a", "2-1", "-1", "1-", "9999999", "0-99999999999"] {
        assert!(cpu_list("final", bad).is_err(), "{bad}");
    }
}

#[test]
fn cpu_mask_formats_a_hexadecimal_mask() {
    for (list, want) in [
        ("", "0x0"),
        ("0", "0x1"),
        ("0-1", "0x3"),
        ("1,64", "0x10000000000000002"),
    ] {
        assert_eq!(cpu_mask("initial", list).expect(list), want);
    }
}

#[test]
fn memory_policy_rejects_nodes_for_modes_that_take_none() {
    let wanted = |mode: &str, nodes: &str| oci::MemoryPolicy {
        mode: mode.into(),
        nodes: nodes.into(),
        flags: Vec::new(),
    };
    assert_eq!(
        memory_policy(&wanted("MPOL_BIND", "0-1")).expect("policy"),
        (2, vec![0, 1])
    );
    for (mode, nodes, words) in [
        ("MPOL_DEFAULT", "0-7", "mode requires 0 nodes but got 8"),
        ("MPOL_BIND", "0-9876543210", "invalid memory policy node"),
        ("", "0", "invalid memory policy mode"),
    ] {
        let failure = memory_policy(&wanted(mode, nodes)).expect_err(mode);
        assert!(failure.to_string().contains(words), "{failure}");
    }
}

#[test]
fn personality_supports_two_domains() {
    let wanted = |domain: &str| oci::Personality {
        domain: domain.into(),
        flags: Vec::new(),
    };
    assert_eq!(personality(&wanted("LINUX32")).expect("value"), 8);
    assert!(personality(&wanted("BSD")).is_err());
}
