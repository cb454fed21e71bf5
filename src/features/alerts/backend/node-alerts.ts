/** Runs the notifier while this node is a manager. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { getFromNode } from "../../../daemon/common/leader-request.ts";
import { readChecked, writeChecked } from "../../../io/files/checked-json.ts";
import { type Clock, waitAtMost } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import type { Random } from "../../../lib/random.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import type { Manager } from "../../../manager/manager.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { Node } from "../../../model/node.ts";
import type { Proxies } from "../../../model/proxies.ts";
import { alertsApiPath, type OutageJson } from "../model/status.ts";
import type { NotifierContext, OutageRecord, Send } from "../notifier/context.ts";
import { Notifier } from "../notifier/notifier.ts";
import type { NodeAlerts } from "./alerts.ts";

const answerMsMax = 4_000;
/** The disk may hang, which is one of the outages to report. */
const writeMsMax = 2_000;

export interface NodeAlertOptions {
  readonly swarm: Pick<SwarmNode, "onManager" | "identity" | "state">;
  readonly config: { readonly dataRoot: string; readonly proxies: Proxies };
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export function openAlerts(options: NodeAlertOptions): NodeAlerts & { close(): void } {
  const { swarm, config, clock, random, log } = options;
  let sender: Promise<Send> | null = null;
  const send: Send = async (delivery) => {
    sender ??= loadSender(config.proxies, clock);
    await (await sender)(delivery);
  };
  const askManager = async (node: Node) => {
    let answer: OutageJson | null = null;
    const request = getFromNode<OutageJson>(swarm, node, `${alertsApiPath}/outage`);
    await waitAtMost(
      clock,
      answerMsMax,
      request.then((json) => (answer = json)),
    ).catch(() => {});
    return answer;
  };
  const outageFile = openOutageFile(join(config.dataRoot, "outage-alert.json"), clock);
  const shared = { clock, random, log, send, askManager, outageFile, runSteps: runInSlices };
  let running: { readonly notifier: Notifier; readonly abort: AbortController } | null = null;
  const follow = (manager: Manager | null) => {
    running?.abort.abort();
    running = null;
    if (manager === null) return;
    const [{ store, raft }, abort] = [manager, new AbortController()];
    running = { notifier: new Notifier({ ...shared, store, raft, signal: abort.signal }), abort };
  };
  swarm.onManager(follow);
  return { send, notifier: () => running?.notifier ?? null, close: () => follow(null) };
}

async function loadSender(proxies: Proxies, clock: Clock): Promise<Send> {
  const { createSender } = await import("../notifier/adapters/sender.ts");
  const { httpProxy: HTTP_PROXY, httpsProxy: HTTPS_PROXY, noProxy: NO_PROXY } = proxies;
  return createSender({ ...process.env, HTTP_PROXY, HTTPS_PROXY, NO_PROXY }, clock);
}

function openOutageFile(path: string, clock: Clock): NotifierContext["outageFile"] {
  return {
    // A damaged record only means that a message is repeated.
    read: async () => (await readChecked(path).catch(() => null)) as OutageRecord | null,
    write: (record) =>
      waitAtMost(
        clock,
        writeMsMax,
        record ? writeChecked(path, record) : rm(path, { force: true }),
      ),
  };
}
