/** Mutants that give a container with a user namespace some of the host's IDs. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const item = "user namespaces";
const named = (name: string) => testsOf("shoal-core", "containers")(`user_namespaces::${name}`);

export const userNamespaceMutants: readonly SecurityMutant[] = [
  {
    name: "root-mapped-to-root",
    item,
    what: "the container's root is the host's root",
    removals: [
      {
        file: "runtime/src/userns.rs",
        find: '\\n",\n                mapping.container_id, mapping.host_id,',
        replace: '\\n", mapping.container_id, mapping.container_id,',
      },
      {
        file: "runtime/src/userns.rs",
        find: "first.map(|range| range.host_id)",
        replace: "first.map(|range| range.container_id)",
      },
    ],
    because: "the overlay cannot be mounted with an ID that is not mapped",
    test: named("the_container_and_its_execs_have_no_id_of_the_host"),
  },
  {
    name: "exec-outside-user-namespace",
    item,
    what: "an exec process or a health check runs as the host's root",
    removals: [
      {
        file: "runtime/src/exec.rs",
        find: "if is_same_namespace.context(",
        replace: "if !is_same_namespace.context(",
      },
    ],
    test: named("the_container_and_its_execs_have_no_id_of_the_host"),
  },
  {
    name: "bind-mount-mapped",
    item,
    what: "the container reads a file of the host's root through a bind mount",
    removals: [
      {
        file: "runtime/src/filesystem/plan.rs",
        find: "planned.id_mapping.as_ref().and(last_mapping.as_ref())",
        replace: "last_mapping.as_ref()",
      },
    ],
    test: named("a_bind_mount_does_not_open_the_files_of_the_hosts_root"),
  },
  {
    name: "failed-mapping-ignored",
    item,
    what: "a container starts with an unmapped volume, and writes its host IDs to the disk",
    removals: [
      {
        file: "runtime/src/mounts/bind.rs",
        find: ".mount_setattr(tree.as_fd(), &change, recursive)\n",
        replace: ".mount_setattr(tree.as_fd(), &change, recursive).or(io::Result::Ok(()))\n",
      },
    ],
    test: named("a_mount_that_cannot_be_mapped_fails_the_creation"),
  },
  {
    name: "mapped-layers-propagate",
    item,
    what: "one stack's IDs own an image's files on the host and in other containers",
    removals: [
      {
        file: "runtime/src/mapped_overlay.rs",
        find: "libc::MS_PRIVATE | libc::MS_REC",
        replace: "libc::MS_SHARED | libc::MS_REC",
      },
    ],
    test: named("no_mapped_mount_reaches_the_host"),
  },
  {
    name: "copy-as-host-root",
    item,
    what: "a link in the container makes docker cp read a file of the host's root",
    removals: [
      { file: "core/src/mapped_archive.rs", find: "    process::set_ids(0, 0)?;\n", replace: "" },
    ],
    test: named("a_copy_reads_only_what_the_container_may_read"),
  },
  {
    name: "copy-with-host-groups",
    item,
    what: "a link in the container makes docker cp read a file of the daemon's groups",
    removals: [
      {
        file: "core/src/mapped_archive.rs",
        find: "    rustix::thread::set_thread_groups(&[])?;\n",
        replace: "",
      },
    ],
    test: named("a_copy_reads_only_what_the_container_may_read"),
  },
  {
    name: "stopped-copy-unmapped",
    item,
    what: "docker cp reads a file of the host's root through a bind mount of a stopped container",
    removals: [
      {
        file: "core/src/mapped_bind.rs",
        find: "..MountAttr::mapped(id_mapping.as_fd())",
        replace: "id_mapping: Some(id_mapping.as_fd()).filter(|_| false), ..MountAttr::default()",
      },
    ],
    test: named("a_mapped_bind_is_closed_even_to_the_hosts_root"),
  },
];
