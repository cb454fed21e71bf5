/**
 * Mutants that remove protections of a container's file system: its root, mounts, masked paths,
 * terminals, devices, and writes to /proc.
 */
import { type SecurityMutant, testsOf } from "../mutant.ts";
import { deviceMutants } from "./devices.ts";

const around = testsOf("shoal-core", "isolation");
const security = testsOf("shoal-core", "security");
const hostile = testsOf("shoal-core", "hostile");
const containers = testsOf("shoal-runtime", "containers");
const runtime = testsOf("shoal-runtime", "--lib");
const files = testsOf("shoal-runtime", "filesystem");
const places = testsOf("shoal-runtime", "hostile_files");

const root: readonly SecurityMutant[] = [
  {
    name: "old-root-stays",
    item: "the root",
    what: "after pivot_root, the host's files are still mounted in the container's namespace",
    removals: [
      {
        file: "runtime/src/filesystem/mod.rs",
        find: '        self.calls.unmount(c".", libc::MNT_DETACH)?;\n',
        replace: "",
      },
    ],
    test: places("no_host_mounts_remain_in_the_namespace"),
  },
  {
    name: "procfs-under-moved-root",
    item: "the root",
    what: "without pivot_root, an unmasked host procfs remains in the container's namespace",
    removals: [
      {
        file: "runtime/src/filesystem/no_pivot.rs",
        find: 'let is_kernel_fs = matches!(mount.kind.as_str(), "proc" | "sysfs");',
        replace: 'let is_kernel_fs = mount.kind == "procfs";',
      },
    ],
    test: containers("no_namespace_has_a_procfs_without_masks"),
  },
  {
    name: "mounts-reach-the-host",
    item: "the root",
    what: "mounts in the container propagate to the host",
    removals: [
      {
        file: "runtime/src/filesystem/plan.rs",
        find: "            _ => libc::MS_PRIVATE | libc::MS_REC,\n        }\n    }\n}",
        replace: "            _ => libc::MS_SHARED | libc::MS_REC,\n        }\n    }\n}",
      },
    ],
    test: files("mount_points_get_the_file_type_of_their_source"),
  },
  {
    name: "volume-tells-the-host",
    item: "the root",
    what: "mounts under a volume that was opened outside the container propagate to the host",
    removals: [
      {
        file: "runtime/src/mounts/bind.rs",
        find: "if is_from_host_namespace && options.propagation.is_empty() {",
        replace: "if false && is_from_host_namespace {",
      },
    ],
    test: places("a_volume_opened_on_the_host_does_not_propagate_mounts_back"),
  },
  {
    name: "read-only-root-writable",
    item: "the root",
    what: "a read-only root is writable",
    removals: [
      {
        file: "runtime/src/filesystem/mod.rs",
        find: "        if self.plan.readonly {",
        replace: "        if self.plan.readonly && false {",
      },
    ],
    test: files("masked_paths_are_empty_and_read_only_paths_reject_writes"),
  },
  {
    name: "root-of-the-host",
    item: "the root",
    what: "a root.path of / exposes the host's files to the container",
    removals: [
      {
        file: "runtime/src/root.rs",
        find: 'if crate::rootfs_path::components(&format!("reading {field}"), path)?.is_empty() {',
        replace:
          'if crate::rootfs_path::components(&format!("reading {field}"), path)?.is_empty() && false {',
      },
    ],
    test: runtime("plan::tests::new_errors_name_the_invalid_field"),
  },
  {
    name: "group-climbs",
    item: "limits",
    what: "a cgroupsPath of /../x escapes the cgroup mount",
    removals: [
      {
        file: "runtime/src/plan.rs",
        find: "        cgroup::check_path(&input.cgroup)?;\n",
        replace: "",
      },
    ],
    test: runtime("plan::tests::new_errors_name_the_invalid_field"),
  },
  {
    name: "mounts-without-limit",
    item: "limits",
    what: "a configuration can create an unlimited number of mounts",
    removals: [
      {
        file: "runtime/src/mounts/planned.rs",
        find: "    if spec.mounts.len() > MOUNTS_MAX {",
        replace: "    if false {",
      },
    ],
    test: runtime("mounts::planned::tests::plan_errors_name_the_invalid_mount"),
  },
];

const masks: readonly SecurityMutant[] = [
  {
    name: "host-beneath-the-root",
    item: "the root",
    what: "a container that unmounts its root reaches the host's root",
    removals: [
      {
        file: "runtime/src/empty_mount_ns.rs",
        find: '    calls.unmount(c".", libc::MNT_DETACH)?;\n',
        replace: "",
      },
    ],
    test: around("no_host_mount_remains_beneath_the_containers_root"),
  },
  {
    name: "other-groups-shown",
    item: "the root",
    what: "a container sees the cgroups of other containers",
    removals: [
      {
        file: "runtime/src/mounts/cgroup.rs",
        find: "            let path = group.and_then(Path::to_str);\n",
        replace: "            let path = group.and_then(Path::parent).and_then(Path::to_str);\n",
      },
    ],
    test: around("a_container_sees_only_its_own_cgroups_read_only"),
  },
  {
    name: "groups-writable",
    item: "the root",
    what: "a container raises its own limits",
    removals: [
      {
        file: "runtime/src/mounts/cgroup.rs",
        find: "        cgroup_mounter.restrict_attributes(tmpfs.as_fd(), attributes)?;\n",
        replace: "        let _ = attributes;\n",
      },
    ],
    test: around("a_container_sees_only_its_own_cgroups_read_only"),
  },
  {
    name: "groups-of-the-host",
    item: "the root",
    what: "a mount over the container's cgroup mount propagates to the host",
    removals: [
      {
        file: "runtime/src/mounts/cgroup.rs",
        find: "            propagation: libc::MS_PRIVATE,\n",
        replace: "",
      },
    ],
    test: around("no_container_mount_shares_a_peer_group_with_the_host"),
  },
  {
    name: "masks-of-the-host",
    item: "CVE-2025-31133 masked paths",
    what: "a mount over a masked path propagates to the host's /dev/null",
    removals: [
      {
        file: "runtime/src/masks.rs",
        find: "        propagation: libc::MS_PRIVATE,\n",
        replace: "",
      },
    ],
    test: around("no_container_mount_shares_a_peer_group_with_the_host"),
  },
  {
    name: "nothing-masked",
    item: "CVE-2025-31133 masked paths",
    what: "masked paths expose their contents",
    removals: [
      {
        file: "runtime/src/filesystem/mod.rs",
        find: "        masks::mask(self.dir(), &self.plan.masked, null)?;\n",
        replace: "        drop(null);\n",
      },
    ],
    test: security("masked_paths_are_empty_and_read_only_paths_reject_writes"),
  },
  {
    name: "powercap-shown",
    item: "CVE-2025-31133 masked paths",
    what: "a container with the sample configuration can use the host's power meter as a side channel",
    removals: [
      {
        file: "oci/src/commands/sample.json",
        find: '\t\t\t"/sys/firmware",\n\t\t\t"/sys/devices/virtual/powercap"',
        replace: '\t\t\t"/sys/firmware"',
      },
    ],
    test: testsOf("shoal-oci", "--lib")("commands::spec::tests::samples_are_valid_configurations"),
  },
  {
    name: "null-not-proven",
    item: "CVE-2025-31133 masked paths",
    what: "the host's /dev/null is used for masked paths or stdin without verifying that it is the null device",
    removals: [
      {
        file: "runtime/src/devices.rs",
        find: "let is_expected = found.has_type(kind) && (found.major, found.minor) == (major, minor);",
        replace:
          "let is_expected = found.has_type(kind) || (found.major, found.minor) == (major, minor) || true;",
      },
    ],
    test: runtime("filesystem::tests::a_fake_dev_null_is_not_used_for_masking"),
  },
  {
    name: "mask-directory-writable",
    item: "CVE-2025-31133 masked paths",
    what: "the empty directory over a masked one is writable and uses unaccounted memory",
    removals: [
      {
        file: "runtime/src/masks.rs",
        find: '    context.set("size", "0")?;\n    context.set("nr_inodes", "1")?;\n',
        replace: "",
      },
      {
        file: "runtime/src/masks.rs",
        find: "libc::MOUNT_ATTR_RDONLY | NOSUID_NODEV_NOEXEC",
        replace: "NOSUID_NODEV_NOEXEC",
      },
    ],
    because: "the mount is both read-only and too small to hold any file",
    test: security("masked_paths_are_empty_and_read_only_paths_reject_writes"),
  },
  {
    name: "mask-changes-the-hosts-null",
    item: "CVE-2025-31133 masked paths",
    what: "the container changes the mode and owner of the host's /dev/null through a masked file",
    removals: [
      {
        file: "runtime/src/masks.rs",
        find: "        ..READ_ONLY\n",
        replace: "        ..MountAttr::default()\n",
      },
    ],
    test: hostile("a_masked_file_does_not_allow_changing_the_hosts_dev_null"),
  },
  {
    name: "read-only-paths-writable",
    item: "CVE-2025-31133 masked paths",
    what: "read-only paths are writable",
    removals: [
      {
        file: "runtime/src/masks.rs",
        find: "        calls.mount_setattr(tree.as_fd(), &READ_ONLY, true)?;\n",
        replace: "",
      },
    ],
    test: security("masked_paths_are_empty_and_read_only_paths_reject_writes"),
  },
  {
    name: "read-only-paths-shallow",
    item: "CVE-2025-31133 masked paths",
    what: "a mount under a read-only path is writable",
    removals: [
      {
        file: "runtime/src/masks.rs",
        find: "        calls.mount_setattr(tree.as_fd(), &READ_ONLY, true)?;\n",
        replace: "        calls.mount_setattr(tree.as_fd(), &READ_ONLY, false)?;\n",
      },
    ],
    test: places("a_mount_under_a_read_only_path_rejects_writes"),
  },
];

const console: readonly SecurityMutant[] = [
  {
    name: "console-through-a-link",
    item: "CVE-2025-52565 /dev/console",
    what: "the image's /dev/console redirects the terminal's bind mount",
    removals: [
      {
        file: "runtime/src/devices.rs",
        find: "let target = calls.openat(fd, name, libc::O_PATH | libc::O_NOFOLLOW, 0)?;",
        replace: "let target = calls.openat(fd, name, libc::O_PATH, 0)?;",
      },
    ],
    test: containers("a_console_that_is_a_link_is_refused"),
  },
  {
    name: "terminal-by-its-path",
    item: "CVE-2025-52565 /dev/console",
    what: "the terminal of a ptmx is opened through a path that the creator of /dev controls",
    removals: [
      {
        file: "runtime/src/console.rs",
        find: "let slave = process::terminal_peer(master.as_fd())?;",
        replace: 'let slave = file::open("/dev/pts/0", libc::O_RDWR | libc::O_NOCTTY)?;',
      },
    ],
    test: containers("a_terminal_is_allocated_in_the_container"),
  },
  {
    name: "terminal-of-any-directory",
    item: "CVE-2025-52565 /dev/console",
    what: "a terminal is opened in the image's /dev/pts even if it is not a devpts",
    removals: [
      {
        file: "runtime/src/console.rs",
        find: "    if kind != DEVPTS_SUPER_MAGIC {",
        replace: "    if false {",
      },
    ],
    test: containers("a_terminal_requires_a_real_devpts"),
  },
  {
    name: "pts-through-a-link",
    item: "CVE-2025-52565 /dev/console",
    what: "the image's /dev/pts redirects to the terminals of the host or another container",
    removals: [
      {
        file: "runtime/src/console.rs",
        find: "const STRICT: u64 = libc::RESOLVE_BENEATH | file::NO_SYMLINKS | libc::RESOLVE_NO_MAGICLINKS;",
        replace: "const STRICT: u64 = file::NO_SYMLINKS & 0;",
      },
    ],
    test: containers("a_terminal_requires_a_real_devpts"),
  },
];

const proc: readonly SecurityMutant[] = [
  {
    name: "sysctl-by-the-containers-proc",
    item: "CVE-2025-52881 writes to /proc",
    what: "settings are written to the image's own files at /proc",
    removals: [
      {
        file: "runtime/src/filesystem/mod.rs",
        find: "let proc_root = sysctl::private_proc(self.calls)?;",
        replace:
          'let proc_root = self.calls.openat2(self.root.as_fd(), "proc", libc::O_PATH, 0).context("opening /proc")?;',
      },
    ],
    test: places("sysctls_are_written_through_a_private_procfs"),
  },
  {
    name: "sysctl-through-a-link",
    item: "CVE-2025-52881 writes to /proc",
    what: "a setting's path is followed through links",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "    let resolve = file::NO_XDEV | file::NO_SYMLINKS;\n",
        replace: "    let resolve = file::NO_XDEV;\n",
      },
    ],
    test: places("sysctls_are_written_only_to_an_unmodified_procfs"),
  },
  {
    name: "sysctl-through-a-mount",
    item: "CVE-2025-52881 writes to /proc",
    what: "a setting's path is followed through mounts",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "    let resolve = file::NO_XDEV | file::NO_SYMLINKS;\n",
        replace: "    let resolve = file::NO_SYMLINKS;\n",
      },
    ],
    test: places("sysctls_are_written_only_to_an_unmodified_procfs"),
  },
  {
    name: "sysctl-to-another-file-system",
    item: "CVE-2025-52881 writes to /proc",
    what: "a setting is written to a file that is not on procfs",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "    if calls.file_system(fd.as_fd())? != PROC_SUPER_MAGIC {",
        replace: "    if false {",
      },
    ],
    test: places("sysctls_are_written_only_to_an_unmodified_procfs"),
  },
  {
    name: "label-through-links-and-mounts",
    item: "CVE-2025-52881 writes to /proc",
    what: "an LSM label's path is followed through links and mounts",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "    let resolve = file::NO_XDEV | file::NO_SYMLINKS;\n",
        replace: "    let resolve = 0;\n",
      },
    ],
    test: runtime("labels::tests::a_label_is_written_only_to_an_unmodified_procfs"),
  },
  {
    name: "label-to-another-file-system",
    item: "CVE-2025-52881 writes to /proc",
    what: "an LSM label is written to a file that is not on procfs, and the process runs unlabeled",
    removals: [
      {
        file: "runtime/src/sysctl.rs",
        find: "    if calls.file_system(fd.as_fd())? != PROC_SUPER_MAGIC {",
        replace: "    if false {",
      },
    ],
    test: runtime("labels::tests::a_label_is_written_only_to_an_unmodified_procfs"),
  },
  {
    name: "proc-is-anything",
    item: "CVE-2025-52881 writes to /proc",
    what: "a host directory is mounted at /proc and misleads code that trusts procfs",
    removals: [
      {
        file: "runtime/src/mounts/bind.rs",
        find: '        if planned.destination == ["proc"] {',
        replace: '        if planned.destination == ["proc", ""] {',
      },
    ],
    test: runtime("filesystem::tests::only_procfs_can_be_mounted_on_proc"),
  },
  {
    name: "mounts-inside-proc",
    item: "CVE-2025-52881 writes to /proc",
    what: "a configured mount covers files in /proc",
    removals: [
      {
        file: "runtime/src/mounts/planned.rs",
        find: "    check_proc(mount, &options, &destination)?;\n",
        replace: "",
      },
    ],
    test: runtime("mounts::planned::tests::plan_errors_name_the_invalid_mount"),
  },
  {
    name: "mounts-inside-proc-by-a-link",
    item: "CVE-2025-52881 writes to /proc",
    what: "a symlink in the image redirects a mount into /proc (CVE-2019-19921)",
    removals: [
      {
        file: "runtime/src/mounts/mod.rs",
        find: "        self.reject_proc_target(planned, target.fd.as_fd())?;\n",
        replace: "",
      },
    ],
    test: places("image_symlinks_cannot_escape_the_root"),
  },
];

const links: readonly SecurityMutant[] = [
  {
    name: "dev-is-a-link",
    item: "CVE-2026-41579 /dev symlink",
    what: "the image's /dev, /proc or /sys redirects the mount at that path",
    removals: [
      {
        file: "runtime/src/rootfs_path.rs",
        find: "let resolve = libc::RESOLVE_BENEATH | file::NO_SYMLINKS;",
        replace: "let resolve = file::IN_ROOT;",
      },
    ],
    test: security("mount_points_of_kernel_file_systems_must_be_real_directories"),
  },
  {
    name: "dev-above-a-mount-is-a-link",
    item: "CVE-2026-41579 /dev symlink",
    what: "the image's /dev redirects a mount under it",
    removals: [
      {
        file: "runtime/src/mounts/mod.rs",
        find: "            self.check_trusted_dir(planned)?;\n",
        replace: "",
      },
    ],
    test: runtime("filesystem::tests::an_image_with_symlinks_at_kernel_mount_points_is_rejected"),
  },
  {
    name: "image-resolved-by-string",
    item: "bind targets",
    what: "symlinks in the image redirect mounts to the host's files",
    removals: [
      {
        file: "runtime/src/rootfs_path.rs",
        find: "(self.fd, &path, libc::O_PATH, file::IN_ROOT)",
        replace: "(self.fd, &path, libc::O_PATH, 0)",
      },
    ],
    test: runtime("rootfs_path::tests::make_resolves_symlinks_inside_the_root"),
  },
  {
    name: "target-looked-up-again",
    item: "bind targets",
    what: "a mount target is replaced with a symlink between the check and the mount (CVE-2021-30465)",
    removals: [
      {
        file: "runtime/src/mounts/bind.rs",
        find: "self.attach_tree(tree.as_fd(), target.fd.as_fd(), options)",
        replace:
          'self.attach_tree(tree.as_fd(), self.calls.open(&format!("{}/{}", crate::sys::file::proc_path(self.root.fd), planned.destination.join("/")), libc::O_PATH)?.as_fd(), options)',
      },
    ],
    test: places("an_image_symlink_cannot_redirect_a_mount_out_of_the_root"),
  },
  {
    name: "missing-target-made-by-string",
    item: "bind targets",
    what: "a mount point is created through a symlink that was added concurrently",
    removals: [
      {
        file: "runtime/src/rootfs_path.rs",
        find: "            let flags = libc::O_CREAT | libc::O_EXCL | libc::O_NOFOLLOW | libc::O_WRONLY;",
        replace: "            let flags = libc::O_CREAT | libc::O_WRONLY;",
      },
    ],
    test: runtime("rootfs_path::tests::make_resolves_symlinks_inside_the_root"),
  },
  {
    name: "destination-climbs",
    item: "bind targets",
    what: "`..` in a mount destination is followed",
    removals: [
      {
        file: "runtime/src/rootfs_path.rs",
        find: '    if path_components(path).any(|part| part == "..") {',
        replace: "    if false {",
      },
    ],
    test: runtime("rootfs_path::tests::components_rejects_escaping_paths"),
  },
];

export const fileMutants: readonly SecurityMutant[] = [
  ...root,
  ...masks,
  ...console,
  ...proc,
  ...links,
  ...deviceMutants,
];
