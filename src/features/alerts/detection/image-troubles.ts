/** Finds the images of services that the loss of one node would take away. */
import { listImageShortages } from "../../../manager/common/image-shortages.ts";
import type { View } from "../../../store/types.ts";
import { describeShortages, shortageAdvice } from "../../image-copies/control/warnings.ts";
import { swarmSubject } from "../model/alert.ts";
import { imageCopyGraceMs } from "../model/rules.ts";
import type { Findings } from "./trouble.ts";

/** The images of earlier revisions raise no alert, because a low disk does not get them. */
export function findImageTrouble(findings: Findings, view: View): void {
  const shortages = listImageShortages(view).filter(({ row }) => row.isCurrent);
  if (shortages.length === 0) return;
  const describe = () => ({ cause: describeShortages(view, shortages), advice: shortageAdvice });
  findings.add("swarm/images", [
    { rule: "SwarmImageCopyMissing", subject: swarmSubject, graceMs: imageCopyGraceMs, describe },
  ]);
}
