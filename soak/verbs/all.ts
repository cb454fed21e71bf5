/** Everything that the operator can do. */
import { backupVerbs } from "./backups.ts";
import { choreVerbs } from "./chores.ts";
import { deploymentVerbs } from "./deployments.ts";
import { faultVerbs } from "./faults.ts";
import { nodeVerbs } from "./nodes.ts";
import { rolloutVerbs } from "./rollouts.ts";
import { serviceVerbs } from "./services.ts";
import { teamVerbs } from "./teams.ts";
import type { Verb } from "./verb.ts";
import { volumeVerbs } from "./volumes.ts";

export const verbs: readonly Verb[] = [
  ...deploymentVerbs,
  ...rolloutVerbs,
  ...serviceVerbs,
  ...volumeVerbs,
  ...backupVerbs,
  ...nodeVerbs,
  ...teamVerbs,
  ...choreVerbs,
  ...faultVerbs,
];
