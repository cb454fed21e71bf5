/** Warns about the settings of a service, whether it is written alone or with its stack. */

import { parseConstraints } from "../model/constraint.ts";
import { scaleWarnings } from "../model/scale-policy.ts";
import { contextLabels, selinuxWarnings } from "../model/selinux.ts";
import type { ServiceSpec } from "../model/service.ts";
import { sleepWarnings } from "../model/sleep-conflicts.ts";
import { constraintWarnings } from "../scheduler/constraint-warnings.ts";
import type { View } from "../store/types.ts";
import { blockedNodeWarnings } from "./condition-warnings.ts";
import { serviceLabelWarnings } from "./label-warnings.ts";

export function specWarnings(view: View, spec: ServiceSpec): string[] {
  return [
    ...serviceLabelWarnings(view, spec),
    ...constraintWarnings(parseConstraints(spec.task.placement?.constraints ?? [])),
    ...selinuxWarnings(contextLabels(spec.task.container.selinuxContext)),
    ...blockedNodeWarnings(spec, view),
    ...scaleWarnings(spec),
    ...sleepWarnings(spec),
  ];
}
