/**
 * The tests that CI and a release may skip for a missing program or kernel feature. A program that
 * Debian or conda-forge provides belongs in script/programs.sh instead.
 */

export interface Excuse {
  readonly reason: string;
  /** The names of tests, or their beginnings, by file. */
  readonly tests: Readonly<Record<string, readonly string[]>>;
}

const options = "cluster-tests/containers/container-options.cluster.ts";
const backups = "src/features/volumes/backup/adapters";
const crates = "native/crates";

/** Returns the names of the tests of resource options, when a container is created or updated. */
function nameOptions(...fields: readonly string[]): readonly string[] {
  return fields.flatMap((field) => [
    `ContainerCreate > HostConfig.${field}`,
    `ContainerUpdate > ${field}`,
  ]);
}

export const excuses: readonly Excuse[] = [
  {
    reason: "the kernel has no ESP; `script/test vm` tests encrypted networks",
    tests: { [`${crates}/net/tests/encryption.rs`]: ["an_encrypted_network_sends_no_plaintext"] },
  },
  {
    reason: "the kernel has no VLAN devices",
    tests: { [`${crates}/net/tests/macvlan.rs`]: ["a_vlan_is_created_if_supported"] },
  },
  {
    reason: "the kernel has no XFS",
    tests: {
      [`${backups}/backup-files.test.ts`]: ["a clone has the content and the metadata"],
      [`${backups}/restic-store.test.ts`]: ["with reflinks, the pause ends before the upload"],
    },
  },
  {
    reason: "the host has only one memory node",
    tests: { [options]: nameOptions("CpusetMems") },
  },
  {
    reason: "the kernel ignores soft memory limits",
    tests: { [options]: nameOptions("MemoryReservation") },
  },
  {
    reason: "the loop device does not use the BFQ scheduler",
    tests: { [options]: nameOptions("BlkioWeight") },
  },
  {
    reason: "the host does not use cgroup v1",
    tests: {
      [options]: nameOptions("CpuRealtime", "MemorySwappiness", "OomKillDisable"),
      [`${crates}/core/tests/isolation.rs`]: ["a_container_sees_only_its_own_cgroups_read_only"],
      [`${crates}/core/tests/oci_suites.rs`]: [
        "an_externally_frozen_process_is_deleted",
        "a_container_gets_a_v2_cgroup_on_a_hybrid_host",
        "an_existing_cgroup_keeps_its_settings",
      ],
      [`${crates}/runtime/tests/cgroups.rs`]: [
        "update_adds_a_cgroup_in_a_hierarchy_that_the_container_did_not_use",
        "updating_unchanged_device_rules_never_denies_access_temporarily",
        "v1_devices_are_denied_by_default",
      ],
      [`${crates}/runtime/tests/filesystem.rs`]: [
        "the_container_sees_its_own_cgroups_without_a_cgroup_namespace",
      ],
    },
  },
  {
    reason: "Rust's standard library for arm64 is not installed",
    tests: { native: ["cargo check for aarch64-unknown-linux-gnu"] },
  },
];
