/** Rows that make a stack exist. */
import { aService, aServiceSpec, aTaskSpec } from "../../../../model/testing/rows.ts";
import { insertRow } from "../../../../store/actions.ts";
import type { Action } from "../../../../store/types.ts";
import { stackLabel } from "../../model/user.ts";

/** Returns the action that gives the stack a service with this image. */
export function insertStackService(stack: string, key: string, image: string): Action {
  const [name, task] = [`${stack}_${key}`, aTaskSpec()];
  const spec = aServiceSpec(name, {
    labels: { [stackLabel]: stack },
    task: { ...task, container: { ...task.container, image } },
  });
  return insertRow("services", aService(name, { spec }));
}
