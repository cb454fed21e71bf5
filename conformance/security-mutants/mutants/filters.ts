/** Mutants that weaken what seccomp filters block, or how they are loaded. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const hostile = testsOf("shoal-core", "hostile");
const containers = testsOf("shoal-runtime", "containers");
const seccomp = testsOf("shoal-seccomp", "kernel");

export const filterMutants: readonly SecurityMutant[] = [
  {
    name: "filter-not-loaded",
    item: "seccomp",
    what: "the process can make any system call",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: "let Some(filter) = program.seccomp else {",
        replace: "let Some(filter) = program.seccomp.filter(|_| false) else {",
      },
    ],
    test: hostile("the_default_filter_applies_to_the_container_process"),
  },
  {
    name: "exec-without-filter",
    item: "seccomp",
    what: "an exec process can make system calls that the main process cannot",
    removals: [
      {
        file: "oci/src/commands/exec.rs",
        find: "        seccomp: seccomp.as_ref(),",
        replace: "        seccomp: seccomp.as_ref().filter(|_| false),",
      },
    ],
    test: hostile("the_containers_filter_applies_to_an_exec"),
  },
  {
    name: "core-exec-without-filter",
    item: "seccomp",
    what: "an exec process started by the core can make system calls that the main process cannot",
    removals: [
      {
        file: "core/src/monitor/execs.rs",
        find: "            seccomp: self.seccomp.",
        replace: "            seccomp: self.seccomp.clone().filter(|_| false).",
      },
    ],
    test: hostile("the_default_filter_applies_to_an_exec"),
  },
  {
    name: "filter-before-the-last-steps",
    item: "seccomp",
    what: "a profile has to allow the system calls that the runtime makes before it starts the process",
    removals: [
      {
        file: "runtime/src/program.rs",
        find: "fn clean_up(program: &Program<'_>) -> Result<(), Failure> {\n",
        replace:
          "fn clean_up(program: &Program<'_>) -> Result<(), Failure> {\n    if let Some(filter) = program.seccomp { drop(shoal_seccomp::load(filter)); }\n",
      },
    ],
    test: containers("a_filter_is_loaded_last"),
  },
  {
    name: "default-filter-left-out",
    item: "seccomp",
    what: "a container that should have the default filter has none",
    removals: [
      {
        file: "core/src/seccomp.rs",
        find: "    let bounding = plan.caps.bounding;\n",
        replace:
          "    let bounding = plan.caps.bounding;\n    if create.seccomp == calls::Seccomp::Default {\n        return Ok(None);\n    }\n",
      },
    ],
    test: hostile("the_default_filter_applies_to_the_container_process"),
  },
  {
    name: "new-calls-denied-not-missing",
    item: "seccomp",
    what: "system calls newer than the profile return EPERM, so programs do not fall back to older ones",
    removals: [
      {
        file: "seccomp/src/compile.rs",
        find: "Some(newest) if number > newest => Outcome::Always(ret::ERRNO | ENOSYS),",
        replace: "Some(newest) if number > newest => Outcome::Always(profile.default),",
      },
    ],
    test: seccomp("the_kernel_accepts_the_default_profile_and_behaves_as_with_docker"),
  },
  {
    name: "foreign-architecture-allowed",
    item: "seccomp",
    what: "32-bit system calls, which are numbered differently, bypass the filter",
    removals: [
      {
        file: "seccomp/src/compile.rs",
        find: "let mut next = Target::Return(ret::KILL_THREAD);",
        replace: "let mut next = Target::Return(ret::ALLOW);",
      },
    ],
    test: seccomp("a_call_from_an_unlisted_architecture_kills_the_process"),
  },
  {
    name: "x32-allowed",
    item: "seccomp",
    what: "x32 system calls, which have their own numbers, bypass the filter",
    removals: [
      {
        file: "seccomp/src/compile.rs",
        find: "(X32_BIT, Outcome::Always(ret::KILL_THREAD)),",
        replace: "(X32_BIT, Outcome::Always(profile.default)),",
      },
    ],
    test: seccomp("a_call_from_an_unlisted_architecture_kills_the_process"),
  },
  {
    name: "clone-makes-namespaces",
    item: "seccomp",
    what: "a process creates a user namespace and becomes root in it",
    removals: [
      {
        file: "seccomp/src/default.json",
        find: '"value": 2114060288',
        replace: '"value": 0',
      },
    ],
    test: seccomp("the_kernel_accepts_the_default_profile_and_behaves_as_with_docker"),
  },
  {
    name: "clone3-allowed",
    item: "seccomp",
    what: "clone3, whose flags seccomp cannot inspect, bypasses the restrictions on clone",
    removals: [
      {
        file: "seccomp/src/default.json",
        find: '"action": "SCMP_ACT_ERRNO",\n      "errnoRet": 38,',
        replace: '"action": "SCMP_ACT_ALLOW",',
      },
    ],
    test: seccomp("the_kernel_accepts_the_default_profile_and_behaves_as_with_docker"),
  },
  {
    name: "capability-calls-for-all",
    item: "seccomp",
    what: "system calls that require a capability are allowed without it",
    removals: [
      {
        file: "seccomp/src/docker.rs",
        find: "if included && !excluded {",
        replace: "if !excluded {",
      },
    ],
    test: seccomp("the_kernel_accepts_the_default_profile_and_behaves_as_with_docker"),
  },
];
