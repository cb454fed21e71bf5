/** All security mutants, each with the test that must fail when it is applied. */

import type { SecurityMutant } from "../mutant.ts";
import { coreMutants } from "./core.ts";
import { fileMutants } from "./files.ts";
import { layerMutants } from "./layers.ts";
import { processMutants } from "./process.ts";
import { rootLabelMutants } from "./root-labels.ts";
import { userNamespaceMutants } from "./user-namespaces.ts";

export const mutants: readonly SecurityMutant[] = [
  ...processMutants,
  ...fileMutants,
  ...layerMutants,
  ...coreMutants,
  ...userNamespaceMutants,
  ...rootLabelMutants,
];
