/** Joins managed volumes and their backups to the control plane. */

import { getText } from "../../../lib/advice.ts";
import type { ControlFeature } from "../../../manager/hooks.ts";
import { adviseOnBlockedNode, listVolumeNotices, refineVerdict } from "./advice.ts";
import {
  checkRepositoryFile,
  listAmbiguousSecrets,
  retentionWarnings,
} from "./backups/ambiguities.ts";
import { backupController } from "./backups/controller.ts";
import { volumeController } from "./controller.ts";
import { volumeDeclarationController } from "./declare.ts";
import { createFallbackController } from "./fallback.ts";
import { IdealVolumes } from "./ideal-volumes.ts";
import { checkInitialCopies } from "./initial-copies/admission.ts";
import { awaitsInitialCopy, findFailedCopy } from "./initial-copies/state.ts";
import { doubtLocations } from "./locate.ts";
import { awaitsVolumeMove } from "./lookup.ts";
import { nodeListController } from "./node-lists.ts";
import { warnAboutNodeRemoval } from "./node-removal.ts";
import { createVolumePass } from "./placement.ts";
import { missingSecretWarnings } from "./protection-warnings.ts";
import { withMissingSteps } from "./restored-data.ts";
import { VolumeSessions } from "./sessions.ts";
import { checkVolumeDeclarations } from "./volumes.ts";
import { exclusiveSharingWarnings, sharedWriterNotices } from "./writer-warnings.ts";

export const volumesFeature: ControlFeature = {
  name: "volumes",
  controllers: {
    beforePlacement: (clock) => [
      volumeDeclarationController,
      volumeController,
      createFallbackController(clock),
      nodeListController,
      backupController,
    ],
    simulateNodes: (context) => new IdealVolumes(context),
    afterRecovery: doubtLocations,
  },
  sessionParts: [VolumeSessions],
  admission: {
    checkService(view, spec, current) {
      checkVolumeDeclarations(view, spec, current);
      checkInitialCopies(view, spec, current);
    },
    checkRollback: checkVolumeDeclarations,
    checkSecretContent: checkRepositoryFile,
  },
  placement: {
    *openPass(view) {
      yield;
      return createVolumePass(view);
    },
  },
  updates: {
    keepsTask: (task, view) => awaitsVolumeMove(task, view) || awaitsInitialCopy(task, view),
  },
  verdicts: {
    warnAboutSwarm: listAmbiguousSecrets,
    warnAboutSpec: retentionWarnings,
    refineVerdict: (verdict, context) => withMissingSteps(refineVerdict(verdict, context), context),
    warnAboutNodeRemoval,
    adviseOnBlockedNode,
    explainTask: (task, view) => [
      ...listVolumeNotices(task, view),
      ...sharedWriterNotices(task, view),
    ],
    warnAboutService: (service, view) => [
      ...exclusiveSharingWarnings(service, view),
      ...missingSecretWarnings(service.spec, view),
      ...[findFailedCopy(service, view) ?? []].flat().map(getText),
    ],
  },
};
