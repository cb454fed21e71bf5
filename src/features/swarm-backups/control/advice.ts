/** Points to the swarm's backup if a task may fail for lack of its image. */
import { say } from "../../../lib/advice.ts";
import type { Verdict, VerdictContext } from "../../../manager/hooks.ts";
import { getBackupState } from "./lookup.ts";

const searchedTasksMax = 100;
const imageAdvice =
  'If no node has the image anymore, the swarm\'s backup may have it: see "Get one image back" in the manual.';

export function refineVerdict(verdict: Verdict, { service, view }: VerdictContext): Verdict {
  if (verdict.state !== "crash-loop" && verdict.state !== "given-up") return verdict;
  if ((getBackupState(view).last?.imageCount ?? 0) === 0) return verdict;
  let searchedCount = 0;
  for (const { status, specVersion } of view.table("tasks").by("service", service.id)) {
    if (++searchedCount > searchedTasksMax) break;
    if (status.state !== "rejected" || specVersion !== service.specVersion) continue;
    return { ...verdict, advice: say`${verdict.advice ?? ""} ${imageAdvice}` };
  }
  return verdict;
}
