/** Mutants that remove restrictions on which device nodes exist and how they can be accessed. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const security = testsOf("shoal-core", "security");
const runtime = testsOf("shoal-runtime", "--lib");
const files = testsOf("shoal-runtime", "filesystem");
const places = testsOf("shoal-runtime", "hostile_files");
const groups = testsOf("shoal-runtime", "cgroups");

export const deviceMutants: readonly SecurityMutant[] = [
  {
    name: "devices-open-v1",
    item: "devices",
    what: "the container can open any host device by creating a device node (v1)",
    removals: [
      {
        file: "runtime/src/cgroup/devices.rs",
        find: "        let mut list = Self::default();\n        for rule in rules {",
        replace:
          "        let mut list = Self { allow: true, exceptions: Vec::new() };\n        for rule in rules {",
      },
    ],
    test: security("devices_of_the_host_cannot_be_opened"),
  },
  {
    name: "devices-open-v2",
    item: "devices",
    what: "the container can open any host device by creating a device node (v2)",
    removals: [
      {
        file: "runtime/src/cgroup/ebpf.rs",
        find: "            program.extend(verdict(rule.allow));\n            return program;",
        replace: "            program.extend(verdict(true));\n            return program;",
      },
    ],
    test: groups("v2_devices_are_denied_by_a_bpf_program"),
  },
  {
    name: "devices-that-no-rule-names",
    item: "devices",
    what: "devices that match no rule are allowed (v2)",
    removals: [
      {
        file: "runtime/src/cgroup/ebpf.rs",
        find: "    program.extend(verdict(false));\n",
        replace: "    program.extend(verdict(true));\n",
      },
    ],
    test: runtime("cgroup::ebpf::tests::assembled_program_matches_the_reference_implementation"),
  },
  {
    name: "device-rights-joined",
    item: "devices",
    what: "a rule that allows reads also allows writes (v2)",
    removals: [
      {
        file: "runtime/src/cgroup/ebpf.rs",
        find: "block.push(instruction(AND, RIGHTS, 0, 0, !rights(rule.rights)));",
        replace: "block.push(instruction(AND, RIGHTS, 0, 0, 0));",
      },
    ],
    test: groups("v2_devices_are_denied_by_a_bpf_program"),
  },
  {
    name: "devices-without-rules",
    item: "devices",
    what: "if device rules are unavailable, a device node in the image opens the host's device",
    removals: [
      {
        file: "runtime/src/filesystem/mod.rs",
        find: "            libc::MOUNT_ATTR_NODEV\n",
        replace: "            0\n",
      },
    ],
    test: places("without_device_rules_image_and_container_nodes_cannot_be_opened"),
  },
  {
    name: "tmpfs-devices-without-rules",
    item: "devices",
    what: "if device rules are unavailable, a device node on a tmpfs opens the host's device",
    removals: [
      {
        file: "runtime/src/mounts/fs_mount.rs",
        find: "                options.set |= libc::MOUNT_ATTR_NODEV;\n",
        replace: "",
      },
    ],
    test: places("without_device_rules_image_and_container_nodes_cannot_be_opened"),
  },
  {
    name: "bound-device-not-proven",
    item: "devices",
    what: "if device nodes are bind-mounted, the wrong host device can be mounted",
    removals: [
      {
        file: "runtime/src/devices.rs",
        find: "    verify_device(\n        calls,\n        host_device.as_fd(),\n        node.kind,\n        node.major,\n        node.minor,\n    )?;\n",
        replace: "",
      },
    ],
    test: runtime("filesystem::tests::devices_are_bind_mounted_if_mknod_is_not_permitted"),
  },
  {
    name: "images-own-device",
    item: "devices",
    what: "a device node in the image is used instead of the configured device",
    removals: [
      {
        file: "runtime/src/devices.rs",
        find: "if found.has_type(node.kind) && (is_same_device || node.kind == libc::S_IFIFO) {",
        replace: "if found.has_type(node.kind) || is_same_device {",
      },
    ],
    test: runtime("filesystem::tests::configured_devices_get_their_owners_and_parent_directories"),
  },
  {
    name: "images-own-ptmx",
    item: "devices",
    what: "the image's /dev/ptmx opens the host's terminals",
    removals: [
      {
        file: "runtime/src/devices.rs",
        find: 'Err(error) if has_errno(&error, libc::EEXIST) && name == "ptmx" => calls',
        replace: 'Err(error) if has_errno(&error, libc::EEXIST) && name == "ptmx?" => calls',
      },
    ],
    test: places("the_image_ptmx_is_replaced"),
  },
  {
    name: "copied-up-devices",
    item: "devices",
    what: "tmpcopyup copies a symlink's target or a device's contents into the container",
    removals: [
      {
        file: "runtime/src/mounts/copy_up.rs",
        find: "    let source = file::openat(from, name, libc::O_PATH | libc::O_NOFOLLOW, 0)?;",
        replace: "    let source = file::openat(from, name, libc::O_PATH, 0)?;",
      },
      {
        file: "runtime/src/mounts/copy_up.rs",
        find: "                libc::O_RDONLY | libc::O_NOFOLLOW | libc::O_NONBLOCK,",
        replace: "                libc::O_RDONLY | libc::O_NONBLOCK,",
      },
    ],
    because: "symlinks are detected both before and while a file is opened",
    test: files("a_tmpfs_copies_the_mode_and_contents_on_request"),
  },
];
