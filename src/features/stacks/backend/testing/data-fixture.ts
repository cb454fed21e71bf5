/** A stack whose nodes also create and move managed volumes. */

import { after } from "../../../../lib/clock.ts";
import { volumeController } from "../../../volumes/control/controller.ts";
import { volumeDeclarationController } from "../../../volumes/control/declare.ts";
import { IdealVolumes } from "../../../volumes/control/ideal-volumes.ts";
import { ReleaseFixture } from "./release-fixture.ts";

export class DataFixture extends ReleaseFixture {
  constructor() {
    super([volumeDeclarationController, volumeController]);
    const { store, clock, proposer } = this.cluster;
    new IdealVolumes({
      store,
      responds: () => true,
      loop: {
        now: () => clock.now(),
        reportAfter(delayMs, report) {
          clock.wakeAt(after(clock.now(), delayMs), () => {
            const group = report();
            if (group !== null) proposer.commit(group);
          });
        },
      },
    }).start();
  }
}
