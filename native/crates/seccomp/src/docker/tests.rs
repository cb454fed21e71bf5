use super::*;

#[test]
fn choose_keeps_the_rules_that_apply_in_the_environment() {
    let environment = Environment {
        bounding: 1 << 13,
        arch: Arch::X86_64,
        kernel: (5, 10),
    };
    let text = r#"{
            "defaultAction": "SCMP_ACT_ERRNO",
            "archMap": [{"architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86"]}],
            "syscalls": [
                {"names": ["read"], "action": "SCMP_ACT_ALLOW"},
                {"name": "socket", "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_NET_RAW"]}},
                {"names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_SYS_ADMIN"]}},
                {"names": ["clone"], "action": "SCMP_ACT_ALLOW", "excludes": {"caps": ["CAP_SYS_ADMIN"], "arches": ["s390"]}},
                {"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "excludes": {"arches": ["amd64"]}},
                {"names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "4.8"}},
                {"names": ["openat2"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "5.11"}}
            ]
        }"#;
    let chosen = environment.choose(text).expect("a profile");
    let names: Vec<&str> = chosen
        .syscalls
        .iter()
        .flat_map(|rule| rule.names.iter().map(String::as_str))
        .collect();
    assert_eq!(names, ["read", "socket", "clone", "ptrace"]);
    assert_eq!(chosen.architectures, ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"]);
    assert!(environment.choose("{").is_err());
    assert_eq!(version("6.18.3-shoal"), Some((6, 18)));
}
