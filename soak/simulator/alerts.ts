/** Runs the production notifier on a simulated machine. Its messages go straight to the inbox. */
import type { Cluster } from "../../sim/cluster.ts";
import type { Machine } from "../../sim/machine.ts";
import type { NodeAlerts } from "../../src/features/alerts/backend/alerts.ts";
import { formatWebhook } from "../../src/features/alerts/model/formats.ts";
import type { OutageRecord, Send } from "../../src/features/alerts/notifier/context.ts";
import { Notifier } from "../../src/features/alerts/notifier/notifier.ts";
import { silentLog } from "../../src/lib/log.ts";
import { runToCompletion } from "../../src/lib/steps.ts";
import type { Inbox } from "../inbox.ts";

export class SimAlerts implements NodeAlerts {
  readonly send: Send;
  /** Starts the notifier of a new manager, or stops it at a demotion. */
  readonly follow: Machine["onManager"];
  readonly #machine: Machine;
  #notifier: Notifier | null = null;
  #outageFile: OutageRecord | null = null;

  /** `reach` returns null for a node that does not answer. */
  constructor(
    { world, random }: Cluster,
    machine: Machine,
    inbox: Inbox,
    reach: (nodeId: string) => NodeAlerts | null,
  ) {
    this.#machine = machine;
    this.send = async ({ receiver: { spec }, url, message }) => {
      if (url.hostname !== "receiver.test") throw new Error("the host name does not exist");
      const body = spec.format === "heartbeat" ? "" : formatWebhook(message, spec.title).body;
      inbox.receive(url.pathname, message.id, body);
    };
    const ids = random.fork(`alerts of ${machine.host}`);
    let abort = new AbortController();
    this.follow = (manager, process) => {
      abort.abort();
      if (manager === null) return;
      const { store, raft } = manager;
      abort = new AbortController();
      const { signal } = abort;
      this.#notifier = new Notifier({
        store,
        raft,
        signal,
        random: ids,
        send: this.send,
        clock: world.clock(process),
        log: {
          ...silentLog,
          error: (fields, text) => {
            if (text === "evaluating the alerts failed")
              world.fail(`${text}: ${JSON.stringify(fields)}`);
          },
        },
        runSteps: async (steps) => runToCompletion(steps),
        askManager: async ({ id }) => reach(id)?.notifier()?.outage.describe() ?? null,
        outageFile: {
          read: async () => this.#outageFile,
          write: async (record) => {
            this.#outageFile = record;
          },
        },
      });
    };
  }

  notifier(): Notifier | null {
    return this.#machine.manager === null ? null : this.#notifier;
  }
}
