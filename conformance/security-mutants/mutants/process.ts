/**
 * Mutants that remove restrictions on container processes: privileges, filters, file descriptors,
 * the runtime's binary, keyrings, limits and labels.
 */
import { type SecurityMutant, testsOf } from "../mutant.ts";
import { filterMutants } from "./filters.ts";

const security = testsOf("shoal-core", "security");
const hostile = testsOf("shoal-core", "hostile");
const containers = testsOf("shoal-runtime", "containers");
const runtime = testsOf("shoal-runtime", "--lib");
const oci = testsOf("shoal-core", "oci");

const privilege: readonly SecurityMutant[] = [
  {
    name: "bounding-set-kept",
    item: "capabilities",
    what: "a setuid binary in the image gains all of the parent's capabilities",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: '    caps::drop_bounding(&program.caps).context("dropping the bounding set")?;\n',
        replace: "",
      },
    ],
    test: security("a_setuid_binary_is_limited_by_no_new_privs_and_the_bounding_set"),
  },
  {
    name: "inheritable-kept",
    item: "capabilities",
    what: "the parent's inheritable capabilities pass to binaries with inheritable file capabilities (CVE-2022-24769)",
    removals: [
      {
        file: "runtime/src/caps.rs",
        find: "inheritable: to_set(masks.inheritable & available),",
        replace: "inheritable: to_set(available),",
      },
    ],
    test: hostile("the_container_inherits_no_privileges_from_the_caller"),
  },
  {
    name: "ambient-kept",
    item: "capabilities",
    what: "ambient capabilities of the parent stay ambient in the container",
    removals: [
      {
        file: "runtime/src/caps.rs",
        find: "    thread::clear_ambient_capability_set()?;",
        replace: "",
      },
    ],
    test: hostile("the_container_inherits_no_privileges_from_the_caller"),
  },
  {
    name: "groups-kept",
    item: "capabilities",
    what: "the process keeps the supplementary groups of its parent",
    removals: [
      {
        file: "runtime/src/sys/process.rs",
        find: "match thread::set_thread_groups(&groups) {",
        replace:
          "match if groups.is_empty() { Ok(()) } else { thread::set_thread_groups(&groups) } {",
      },
    ],
    test: hostile("the_container_inherits_no_privileges_from_the_caller"),
  },
  {
    name: "new-privileges",
    item: "no_new_privs",
    what: "a setuid binary in the image gains privileges despite no-new-privileges",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: 'rustix::thread::set_no_new_privs(true).context("setting no_new_privs")?;',
        replace: "",
      },
    ],
    test: security("a_setuid_binary_is_limited_by_no_new_privs_and_the_bounding_set"),
  },
  {
    name: "uid-of-minus-one",
    item: "CVE-2026-30892 exec -u",
    what: "user 4294967295 leaves the process running as root, because setresuid(2) treats it as -1",
    removals: [
      {
        file: "runtime/src/plan.rs",
        find: "if id > user::ID_MAX {",
        replace: "if false {",
      },
    ],
    test: runtime("plan::tests::new_errors_name_the_invalid_field"),
  },
  {
    name: "exec-user-minus-one",
    item: "CVE-2026-30892 exec -u",
    what: "exec -u 4294967295 runs as root",
    removals: [
      {
        file: "runtime/src/user.rs",
        find: "        .filter(|id| *id <= ID_MAX)",
        replace: "",
      },
    ],
    test: runtime("user::tests::ids_accepts_only_decimal_numbers"),
  },
  {
    name: "exec-user-with-a-sign",
    item: "CVE-2026-30892 exec -u",
    what: "values such as +0 are numbers to one parser and names to another",
    removals: [
      {
        file: "runtime/src/user.rs",
        find: "let is_numeric = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());",
        replace: "let is_numeric = !text.is_empty();",
      },
    ],
    test: runtime("user::tests::find_rejects_unknown_users_and_never_falls_back_to_root"),
  },
  {
    name: "exec-user-unknown-is-root",
    item: "CVE-2026-30892 exec -u",
    what: "a user that is missing from /etc/passwd becomes root",
    removals: [
      {
        file: "runtime/src/user.rs",
        find: "        (None, Some(uid)) => (uid, 0),\n        (None, None) => {",
        replace:
          "        (None, Some(uid)) => (uid, 0),\n        (None, None) if number.is_none() => (0, 0),\n        (None, None) => {",
      },
    ],
    test: runtime("user::tests::find_rejects_unknown_users_and_never_falls_back_to_root"),
  },
  {
    name: "passwd-of-the-host",
    item: "CVE-2026-30892 exec -u",
    what: "the image's /etc/passwd can be a symlink to the host's",
    removals: [
      {
        file: "runtime/src/user.rs",
        find: "file::openat2(root, path, flags, IN_ROOT)",
        replace: "file::openat2(root, path, flags, IN_ROOT & 0)",
      },
    ],
    test: runtime("user::tests::look_up_stays_inside_the_root"),
  },
  {
    name: "passwd-that-is-a-pipe",
    item: "CVE-2026-30892 exec -u",
    what: "the image's /etc/passwd can be a pipe or a device",
    removals: [
      {
        file: "runtime/src/user.rs",
        find: "if !file::stat(fd.as_fd())?.has_type(libc::S_IFREG) {",
        replace: "if false {",
      },
    ],
    test: runtime("user::tests::look_up_stays_inside_the_root"),
  },
];

const binary: readonly SecurityMutant[] = [
  {
    name: "binary-not-protected",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "the CLI runs from the host's binary, which a container can reach through /proc/PID/exe",
    removals: [
      {
        file: "oci/src/cloned_binary.rs",
        find: "    if file::is_read_only(binary.as_fd())? {",
        replace: "    if file::is_read_only(binary.as_fd())? || true {",
      },
    ],
    test: oci("the_runtime_binary_cannot_be_overwritten_from_a_container"),
  },
  {
    name: "binary-mount-writable",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "the mount that the CLI runs from is writable",
    removals: [
      {
        file: "oci/src/cloned_binary.rs",
        find: "Kernel.mount_setattr(tree.as_fd(), &MountAttr::READ_ONLY, false)?;",
        replace: "",
      },
    ],
    test: oci("the_runtime_binary_cannot_be_overwritten_from_a_container"),
  },
  {
    name: "binary-copy-not-sealed",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "the in-memory copy of the binary, used where mounts are forbidden, is writable",
    removals: [
      {
        file: "runtime/src/sys/cloned_binary.rs",
        find: "fs::fcntl_add_seals(&copy, SEALS)",
        replace: "fs::fcntl_add_seals(&copy, SealFlags::empty())",
      },
    ],
    test: hostile("where_mounts_are_forbidden_the_binary_is_a_sealed_copy"),
  },
  {
    name: "zygote-not-sealed",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "the binary copy that the core's init processes run from is writable while no process executes it",
    removals: [
      {
        file: "runtime/src/sys/cloned_binary.rs",
        find: "fs::fcntl_add_seals(&copy, SEALS)",
        replace: "fs::fcntl_add_seals(&copy, SealFlags::SHRINK)",
      },
    ],
    test: security("a_waiting_init_cannot_be_inspected_and_its_binary_cannot_be_written"),
  },
  {
    name: "init-dumpable",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "a container can inspect a runtime init process that shares its PID namespace",
    removals: [
      {
        file: "runtime/src/init.rs",
        find: '    process::set_undumpable().context("making init non-dumpable")?;\n    rustix::process::setsid()',
        replace: "    rustix::process::setsid()",
      },
    ],
    test: security("a_waiting_init_cannot_be_inspected_and_its_binary_cannot_be_written"),
  },
  {
    name: "exec-dumpable",
    item: "CVE-2019-5736 /proc/self/exe",
    what: "a container can inspect the runtime process that is setting up an exec (CVE-2016-9962)",
    removals: [
      {
        file: "runtime/src/exec.rs",
        find: '    process::set_undumpable().context("making the process non-dumpable")?;\n    let pid = args.options.pid;',
        replace: "    let pid = args.options.pid;",
      },
    ],
    test: containers("a_starting_exec_cannot_be_inspected"),
  },
];

const descriptors: readonly SecurityMutant[] = [
  {
    name: "descriptors-kept",
    item: "CVE-2024-21626 descriptors",
    what: "file descriptors of the core's caller leak into the container",
    removals: [
      {
        file: "runtime/src/init.rs",
        find: "    close_unneeded_fds(args);\n",
        replace: "",
      },
      {
        file: "runtime/src/streams.rs",
        find: "        process::close_on_exec_from(first)?;\n",
        replace: "",
      },
    ],
    because: "init closes inherited descriptors, and also marks all descriptors close-on-exec",
    test: security("no_host_descriptor_leaks_into_the_container"),
  },
  {
    name: "exec-descriptors-kept",
    item: "CVE-2024-21626 descriptors",
    what: "file descriptors of the exec caller leak into the process",
    removals: [
      {
        file: "runtime/src/exec.rs",
        find: "    streams::close_all_but(&mut fds_to_keep);\n",
        replace: "",
      },
      {
        file: "runtime/src/streams.rs",
        find: "        process::close_on_exec_from(first)?;\n",
        replace: "",
      },
    ],
    because:
      "the process closes inherited descriptors, and also marks all descriptors close-on-exec",
    test: hostile("no_descriptor_of_the_caller_reaches_an_exec"),
  },
  {
    name: "cwd-not-checked",
    item: "CVE-2024-21626 descriptors",
    what: "the working directory escapes through a host file descriptor",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: '    if !dir.starts_with(b"/") {',
        replace: "    if false {",
      },
    ],
    test: security("a_working_directory_that_is_swapped_before_start_is_refused"),
  },
  {
    name: "exec-cwd-not-checked",
    item: "CVE-2024-21626 descriptors",
    what: "exec --cwd escapes through a host file descriptor",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: '    if !dir.starts_with(b"/") {',
        replace: "    if false {",
      },
      {
        file: "runtime/src/exec.rs",
        find: "    streams::close_all_but(&mut fds_to_keep);\n",
        replace: "",
      },
    ],
    because: "closing inherited descriptors also prevents the escape",
    test: containers("an_exec_does_not_leak_or_escape_by_cwd"),
  },
];

const rest: readonly SecurityMutant[] = [
  {
    name: "keyring-of-the-host",
    item: "keyring",
    what: "a container reads and uses the keys in its parent's session keyring",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: "        drop(process::join_session_keyring(name));",
        replace: "        let _ = name;",
      },
    ],
    test: security("each_container_has_a_session_keyring_of_its_own"),
  },
  {
    name: "oom-score-kept",
    item: "limits",
    what: "a container inherits its parent's protection from the OOM killer",
    removals: [
      {
        file: "runtime/src/create.rs",
        find: "        set_oom_score(pid, score)?;",
        replace: "        let _ = score;",
      },
    ],
    test: containers("attributes_are_set"),
  },
  {
    name: "rlimits-kept",
    item: "limits",
    what: "a process inherits its parent's resource limits",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: "        rlimits::apply_to(0, &process.rlimits)?;",
        replace: "",
      },
    ],
    test: testsOf("shoal-core", "containers")("user_limits_and_settings_match_the_request"),
  },
  {
    name: "rlimit-above-ours-left-alone",
    item: "limits",
    what: "if the host forbids raising a hard limit, the soft limit is not applied either",
    removals: [
      {
        file: "runtime/src/rlimits.rs",
        find: "            set(soft.min(current.rlim_max), hard.min(current.rlim_max))",
        replace: "            set(current.rlim_cur, current.rlim_max)",
      },
    ],
    test: hostile("a_hard_limit_above_the_hosts_is_capped"),
  },
  {
    name: "rlimit-soft-above-hard",
    item: "limits",
    what: "a soft limit above its hard limit is detected only after the container is partly created",
    removals: [
      {
        file: "runtime/src/rlimits.rs",
        find: "        if limit.soft > limit.hard {",
        replace: "        if false {",
      },
    ],
    test: runtime("rlimits::tests::validate_errors_name_the_invalid_limit"),
  },
  {
    name: "sysctl-of-the-host",
    item: "sysctl",
    what: "a non-namespaced sysctl such as core_pattern is set for the whole host",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "            None => refuse(format!(",
        replace:
          "            None => Ok(()),\n            #[allow(unreachable_patterns)]\n            _ => refuse(format!(",
      },
    ],
    test: runtime("sysctl::tests::validate_allows_only_sysctls_of_the_container_namespaces"),
  },
  {
    name: "sysctl-of-a-shared-namespace",
    item: "sysctl",
    what: "a container on the host's network changes the host's network sysctls",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "Some((kind, _)) if has_namespace(kind) => Ok(()),",
        replace: "Some((kind, _)) if has_namespace(kind) || true => Ok(()),",
      },
    ],
    test: runtime("sysctl::tests::validate_allows_only_sysctls_of_the_container_namespaces"),
  },
  {
    name: "sysctl-climbs",
    item: "sysctl",
    what: "net/../kernel/core_pattern is accepted as a network sysctl",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "find_namespace(&name).filter(|_| is_valid_path)",
        replace: "find_namespace(&name).filter(|_| is_valid_path || true)",
      },
    ],
    test: runtime("sysctl::tests::validate_allows_only_sysctls_of_the_container_namespaces"),
  },
  {
    name: "label-without-module",
    item: "labels",
    what: "a container runs unconfined if the host lacks its requested security module",
    removals: [
      {
        file: "runtime/src/labels.rs",
        find: "    if !enabled {",
        replace: "    if false {",
      },
    ],
    test: runtime("labels::tests::read_rejects_a_label_for_a_disabled_module"),
  },
  {
    name: "label-not-written",
    item: "labels",
    what: "the process runs without its requested label",
    removals: [
      {
        file: "runtime/src/labels.rs",
        find: 'written.context(format_args!("setting {}", attr.label))?;',
        replace: "drop(written);",
      },
    ],
    test: runtime("labels::tests::apply_fails_if_the_kernel_rejects_the_label"),
  },
  {
    name: "device-given-away",
    item: "streams",
    what: "a host device node that is used for stdio is permanently chowned to the container's user",
    removals: [
      {
        file: "runtime/src/streams.rs",
        find: "    let result = if is_pipe {",
        replace: "    let result = if is_pipe || !has_container_terminal {",
      },
    ],
    test: containers("only_pipes_and_container_terminals_change_owner"),
  },
  {
    name: "fifo-given-away",
    item: "streams",
    what: "a host FIFO that is used for stdio is permanently chowned to the container's user",
    removals: [
      {
        file: "runtime/src/streams.rs",
        find: "stat.has_type(libc::S_IFIFO) && file::file_system(stream)? == PIPEFS_MAGIC;",
        replace: "stat.has_type(libc::S_IFIFO);",
      },
    ],
    test: containers("only_pipes_and_container_terminals_change_owner"),
  },
];

export const processMutants: readonly SecurityMutant[] = [
  ...privilege,
  ...filterMutants,
  ...binary,
  ...descriptors,
  ...rest,
];
