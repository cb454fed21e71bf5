use super::*;

#[test]
fn the_table_is_sorted_and_matches_libc_numbers() {
    assert!(names().zip(names().skip(1)).all(|(one, next)| one < next));
    assert!(names().all(|name| find_line(name).map(syscall_name) == Some(name)));
    let on = number;
    #[cfg(target_arch = "x86_64")]
    for (name, number) in [
        ("read", libc::SYS_read),
        ("clone3", libc::SYS_clone3),
        ("openat2", libc::SYS_openat2),
        ("seccomp", libc::SYS_seccomp),
        ("mseal", libc::SYS_mseal),
    ] {
        assert_eq!(
            on(name, Arch::X86_64).map(i64::from),
            Some(number),
            "{name}"
        );
    }
    assert_eq!(on("socketcall", Arch::X86), Some(102));
    assert_eq!(on("socketcall", Arch::X86_64), None);
    assert_eq!(on("rt_sigaction", Arch::X32), Some(X32_BIT | 512));
    assert_eq!(on("set_tls", Arch::Arm), Some(ARM_PRIVATE | 5));
    assert_eq!(on("nosuchcall", Arch::X86_64), None);
}

#[test]
fn named_distinguishes_supported_foreign_and_invalid_names() {
    for arch in Arch::ALL {
        assert_eq!(Arch::named(arch.name()), Some(Listed::Supported(arch)));
    }
    assert_eq!(Arch::named("SCMP_ARCH_S390X"), Some(Listed::Foreign));
    assert_eq!(Arch::named("amd64"), None);
}
