/** Takes the nodes of a swarm through an upgrade, one at a time. */

import { type Cli, printLine } from "../../../cli/cli.ts";
import { isTransient, pollUntil, retry } from "../../../cli/polling.ts";
import { say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import type { NodeJson } from "../../../specs/engine-types.ts";
import { adviseOnUpgrade } from "../model/advice.ts";
import { settleMs } from "../model/limits.ts";
import { findRegression, measureShortfalls } from "../model/shortfalls.ts";
import type { UpgradedNode, UpgradeRecord } from "../model/upgrade.ts";
import { getJobName, inspectJob, removeJobs, startJob } from "./node-jobs.ts";
import { listNodes, listServices, surveySwarm } from "./swarm-survey.ts";
import type { UpgradeLock } from "./upgrade-lock.ts";
import {
  countServices,
  describeAbsence,
  getArchitecture,
  getHostname,
  getRole,
  getVersion,
  listObstacles,
  listRemaining,
  type UpgradeTarget,
} from "./upgrade-plan.ts";

/** How long the command tries to record a failure, which may be that of its own manager. */
const recordFailureMsMax = 30_000;

export interface UpgradeRunOptions {
  readonly cli: Cli;
  readonly lock: UpgradeLock;
  readonly target: UpgradeTarget;
  readonly timeoutMs: number;
}

export class UpgradeRun {
  readonly #options: UpgradeRunOptions;

  constructor(options: UpgradeRunOptions) {
    this.#options = options;
  }

  /** Finishes the node at which an earlier command has ended, unless it must be installed again. */
  async resume({ node, version, failure: cause }: UpgradeRecord): Promise<void> {
    const { cli } = this.#options;
    const row = (await this.#retry(() => listNodes(cli))).find(({ ID }) => ID === node?.id);
    if (node !== null && !node.isDone && row !== undefined) {
      const name = getJobName({ mode: "install", node: row });
      const job = await this.#retry(() => inspectJob(cli, name));
      const isInstalling = cause === null && job.kind !== "absent";
      if (isInstalling || (getVersion(row) === version && describeAbsence(row) === null)) {
        printLine(cli, `Continuing the upgrade to ${version} at ${node.hostname}.`);
        if (!isInstalling) await this.#retry(() => removeJobs(cli));
        await this.#awaitNode(node, version);
      }
    }
    await this.#retry(() => removeJobs(cli));
  }

  /** `images` has the image for each architecture. */
  async upgradeAll(images: ReadonlyMap<string, string>): Promise<void> {
    const { cli, lock, target } = this.#options;
    for (let number = 1; ; number++) {
      const { remaining, shortfalls } = await this.#awaitTurn();
      const [row] = remaining;
      if (row === undefined) return;
      const node = { id: row.ID, hostname: getHostname(row), shortfalls, isDone: false };
      const progress = `[${number}/${number + remaining.length - 1}]`;
      const versions = `from ${getVersion(row)} to ${target.version}`;
      printLine(cli, `${progress} Upgrading ${node.hostname} (${getRole(row)}) ${versions}.`);
      await this.#retry(() => lock.update({ version: target.version, node, failure: null }));
      const image = images.get(getArchitecture(row)) ?? "";
      await this.#retry(() => startJob(cli, { mode: "install", node: row, image }));
      await this.#awaitNode(node, target.version);
    }
  }

  /** Waits until nothing forbids the next node, and measures the services as they are then. */
  async #awaitTurn() {
    const { cli, target } = this.#options;
    const turn = { remaining: [] as readonly NodeJson[], shortfalls: {} };
    const obstacle = await this.#poll(async () => {
      const survey = await surveySwarm(cli);
      turn.remaining = listRemaining(survey.nodes, target);
      turn.shortfalls = measureShortfalls(countServices(survey.services));
      return turn.remaining.length === 0 ? null : (listObstacles(survey, target)[0] ?? null);
    });
    if (obstacle === null) return turn;
    const [next] = turn.remaining;
    if (next === undefined)
      throw failure("unavailable", `The upgrade cannot continue: ${obstacle}.`);
    const node = { id: next.ID, hostname: getHostname(next), shortfalls: {}, isDone: true };
    return await this.#stop(node, `it was left as it is, because ${obstacle}`);
  }

  async #awaitNode(node: UpgradedNode, version: string): Promise<void> {
    const { cli, lock } = this.#options;
    let [wellSince, cause] = [null as number | null, null as string | null];
    const reason = await this.#poll(async () => {
      const since = wellSince ?? cli.now();
      wellSince = null;
      const problem = await this.#findProblem(node, version);
      if (problem?.isFinal === true) cause = problem.reason;
      if (problem !== null) return problem.isFinal ? null : problem.reason;
      wellSince = since;
      return cli.now() - since >= settleMs ? null : "";
    });
    // A node that is well at the deadline has only not been watched for the whole time.
    if (reason) cause = `after ${Math.round(this.#options.timeoutMs / 1000)} s, ${reason}`;
    if (cause !== null) await this.#stop(node, cause);
    await this.#retry(() => lock.update({ node: { ...node, isDone: true }, failure: null }));
    await this.#retry(() => removeJobs(cli));
    printLine(
      cli,
      `  ${node.hostname} runs ${version}, and the services are as healthy as before.`,
    );
  }

  async #findProblem({ id, shortfalls }: UpgradedNode, version: string) {
    const { cli } = this.#options;
    const waiting = (reason: string) => ({ reason, isFinal: false });
    const node = (await listNodes(cli)).find(({ ID }) => ID === id);
    if (node === undefined) return { reason: "the node was removed from the swarm", isFinal: true };
    const isUpgraded = getVersion(node) === version;
    const absence = describeAbsence(node);
    if (absence !== null) {
      if (isUpgraded) return waiting(`the node is ${absence} with the new version`);
      return waiting(`its daemon has stopped, and has not started with ${version}`);
    }
    const job = await inspectJob(cli, getJobName({ mode: "install", node }));
    if (job.kind === "failed") return { reason: job.reason, isFinal: true };
    if (job.kind === "active") return waiting(job.reason || "the package is being installed");
    if (!isUpgraded) return waiting(`its daemon still reports version ${getVersion(node)}`);
    const regression = findRegression(shortfalls, countServices(await listServices(cli)));
    return regression === null ? null : waiting(regression);
  }

  /** Records the failure, and removes the job, so that it cannot start at some later time. */
  async #stop(node: UpgradedNode, cause: string): Promise<never> {
    const { cli, lock } = this.#options;
    await retry(cli, recordFailureMsMax, async () => {
      await lock.update({ node, failure: cause });
      await removeJobs(cli);
    }).catch((error: unknown) => {
      // The leader marks the record as stopped by itself once the command has gone.
      if (!isTransient(error)) throw error;
    });
    const advice = adviseOnUpgrade(node.hostname);
    throw failure(
      "conflict",
      say`The upgrade has stopped at node ${node.hostname}: ${cause}.\n${advice}`,
    );
  }

  #poll(check: () => Promise<string | null>): Promise<string | null> {
    const { cli, lock, timeoutMs } = this.#options;
    return pollUntil(cli, timeoutMs, async () => {
      await lock.beat();
      return await check();
    });
  }

  #retry<T>(request: () => Promise<T>): Promise<T> {
    return retry(this.#options.cli, this.#options.timeoutMs, request);
  }
}
