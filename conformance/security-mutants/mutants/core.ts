/** Mutants that remove the validation of container IDs. */
import { type SecurityMutant, testsOf } from "../mutant.ts";

const runtime = testsOf("shoal-runtime", "--lib");
const oci = testsOf("shoal-core", "hostile");

export const coreMutants: readonly SecurityMutant[] = [
  {
    name: "id-is-a-path",
    item: "container id",
    what: "a container ID with slashes refers to files and cgroups outside the container's own",
    removals: [
      {
        file: "runtime/src/id.rs",
        find: "rest.iter().all(|byte| allowed(*byte) || *byte == b'.')",
        replace: "rest.iter().all(|byte| allowed(*byte) || *byte != b'.')",
      },
    ],
    test: runtime("id::tests::check_accepts_names_and_rejects_paths"),
  },
  {
    name: "id-begins-with-a-dot",
    item: "container id",
    what: "a container ID can be .. or a name that the core reserves",
    removals: [
      {
        file: "runtime/src/id.rs",
        find: "                && allowed(*first)\n",
        replace: "                && (allowed(*first) || *first == b'.')\n",
      },
    ],
    test: runtime("id::tests::check_accepts_names_and_rejects_paths"),
  },
  {
    name: "oci-id-leads-out",
    item: "container id",
    what: "commands accept an ID that refers to state outside --root",
    removals: [
      {
        file: "oci/src/store.rs",
        find: "        check_id(id)?;\n        let path = self.path.join(id);\n        let dir = file::open_dir(&path)",
        replace: "        let path = self.path.join(id);\n        let dir = file::open_dir(&path)",
      },
    ],
    test: oci("an_id_that_is_a_path_is_refused_by_every_command"),
  },
  {
    name: "oci-id-made-outside",
    item: "container id",
    what: "create writes its state outside --root for a crafted ID",
    removals: [
      {
        file: "oci/src/store.rs",
        find: "        check_id(id)?;\n        let already_exists = || {",
        replace: "        let already_exists = || {",
      },
      { file: "oci/src/create.rs", find: "    check_id(&request.id)?;\n", replace: "" },
    ],
    because: "the ID is validated both before the bundle is read and when its directory is created",
    test: oci("an_id_that_is_a_path_is_refused_by_every_command"),
  },
];
