/** Connects sleep and wake to the dispatcher's sessions and to the load that they report. */

import { monotonic } from "../../../lib/clock.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import type { Change } from "../../../store/types.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import { ScaleSessions } from "../../scaling/control/sessions.ts";
import { Sleeper } from "./sleeper.ts";

export class SleepSessions implements SessionPart {
  readonly sleeper: Sleeper;

  constructor({ store, writer, sessions, clock: wallClock, random, getPart }: SessionContext) {
    const clock = monotonic(wallClock);
    this.sleeper = new Sleeper({
      view: () => store.view(),
      write: (key, write) => writer.write(key, write, () => {}),
      facts: {
        hasSession: (nodeId) => sessions.has(nodeId),
        getCpu: (task) => getPart(ScaleSessions).samples.getCpu(task, clock.now()),
      },
      getLastTrafficAt: (serviceId) => getPart(ScaleSessions).samples.getLastTrafficAt(serviceId),
      clock,
      wallClock,
      random,
    });
  }

  start(): void {
    this.sleeper.start();
  }

  stop(): void {
    this.sleeper.stop();
  }

  observe(change: Change): void {
    this.sleeper.observe(change);
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind === "sleep-answer" || message.kind === "wake")
      this.sleeper.receive(nodeId, message);
  }
}
