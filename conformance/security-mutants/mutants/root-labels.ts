/** Mutants that drop or misuse the SELinux label of a container's root. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const file = "runtime/src/root.rs";
const runtime = testsOf("shoal-runtime", "--lib");

export const rootLabelMutants: readonly SecurityMutant[] = [
  {
    name: "root-without-label",
    item: "labels",
    what: "a container's files lack the level that keeps other containers out",
    removals: [{ file, find: "if !rootfs.mount_label.is_empty() {", replace: "if false {" }],
    test: runtime("root::tests::both_mount_interfaces_get_the_label"),
  },
  {
    name: "root-without-label-on-old-kernels",
    item: "labels",
    what: "a container's files lack their level before Linux 6.8",
    removals: [{ file, find: "{mode}{label}", replace: "{mode}{label:.0}" }],
    test: runtime("root::tests::both_mount_interfaces_get_the_label"),
  },
  {
    name: "label-with-mount-options",
    item: "labels",
    what: "a label makes the host's root a layer of the container",
    removals: [
      {
        file,
        find: "if rootfs.mount_label.contains(",
        replace: "if false && rootfs.mount_label.contains(",
      },
    ],
    test: runtime("root::tests::a_label_cannot_add_mount_options"),
  },
];
