/**
 * Runs `shoal swarm upgrade`. The command drives the upgrade through the Engine API, because the
 * daemons that it upgrades may know nothing of upgrades. See design/decisions/0028-the-client-drives-upgrades.md.
 */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { ignoreStatus, isTransient, pollUntil, retry } from "../../../cli/polling.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { InfoJson, NodeJson } from "../../../specs/engine-types.ts";
import { getJobName, inspectJob, type NodeJob, removeJobs, startJob } from "./node-jobs.ts";
import { type PackageFile, readPackages } from "./package-file.ts";
import { loadPackageImage, removePackageImages } from "./package-image.ts";
import { surveySwarm } from "./swarm-survey.ts";
import { LockLost, UpgradeLock } from "./upgrade-lock.ts";
import {
  getArchitecture,
  getHostname,
  getRole,
  getVersion,
  listObstacles,
  listRemaining,
  type UpgradeTarget,
} from "./upgrade-plan.ts";
import { UpgradeRun, type UpgradeRunOptions } from "./upgrade-run.ts";

/**
 * @limit Upgrades and reboots: Nodes that an upgrade checks at a time.
 *
 * The number of nodes that fetch the package and are checked at the same time.
 */
const concurrentChecksMax = 8;
const listedObstaclesMax = 20;

export interface UpgradeOptions {
  readonly files: readonly string[];
  readonly timeoutMs: number;
  readonly isDryRun: boolean;
  readonly isForced: boolean;
}

export async function upgradeSwarm(cli: Cli, options: UpgradeOptions): Promise<void> {
  const packages = await readPackages(options.files);
  await requireAdmin(cli);
  const target: UpgradeTarget = {
    version: packages[0]?.version ?? "",
    architectures: new Set(packages.map(({ architecture }) => architecture)),
    localNodeId: (await cli.engine().json<InfoJson>("GET", "/info")).Swarm?.NodeID ?? "",
    isForced: options.isForced,
  };
  const lock = new UpgradeLock(cli);
  const context = { cli, lock, target, timeoutMs: options.timeoutMs };
  // A dry run takes the lock too, because it shares the image and the jobs' names with a real one.
  const earlier = await lock.acquire(target.version);
  cli.outliveTerminal?.();
  try {
    const run = new UpgradeRun(context);
    if (earlier !== null && !options.isDryRun) await run.resume(earlier);
    const images = await prepare(context, packages);
    if (options.isDryRun) {
      if (images.size === 0) printLine(cli, `All nodes already run ${target.version}.`);
      printLine(cli, "This was a dry run, and nothing was installed.");
    } else {
      await run.upgradeAll(images);
      await retry(cli, options.timeoutMs, () => lock.remove());
      printLine(cli, `All nodes run ${target.version}.`);
    }
  } catch (error) {
    if (error instanceof LockLost) throw failure("conflict", error.message);
    await cleanUp(context);
    throw error;
  }
  await cleanUp(context);
}

export async function requireAdmin(cli: Cli): Promise<void> {
  const caller = await cli
    .engine()
    .json<{ readonly Role: string }>("GET", "/shoal/v1/whoami")
    .catch(ignoreStatus(404));
  if (caller === null) {
    throw failure(
      "invalid",
      "This manager runs no release of Shoal that this command can upgrade. Upgrade it by hand.",
    );
  }
  if (caller.Role !== "admin") throw failure("forbidden", "Upgrades require the role admin.");
}

/** Checks the swarm and every node before the first one is changed. Returns the image for each architecture. */
async function prepare(
  context: UpgradeRunOptions,
  packages: readonly PackageFile[],
): Promise<ReadonlyMap<string, string>> {
  const { cli, lock, target, timeoutMs } = context;
  const survey = await retry(cli, timeoutMs, () => surveySwarm(cli));
  const nodes = listRemaining(survey.nodes, target);
  const images = new Map<string, string>();
  if (nodes.length === 0) return images;
  refuseIfAny(target, listObstacles(survey, target));
  printPlan(cli, nodes, survey.nodes, target);
  for (const architecture of new Set(nodes.map(getArchitecture))) {
    printLine(cli, `Sending the package for ${architecture} to the swarm.`);
    const files = packages.filter((file) => file.architecture === architecture);
    const upload = retry(cli, timeoutMs, () => loadPackageImage(cli, files));
    images.set(architecture, await lock.beatDuring(upload));
  }
  await retry(cli, timeoutMs, () => removeJobs(cli, "check"));
  const problems: string[] = [];
  for (let start = 0; start < nodes.length; start += concurrentChecksMax) {
    const jobs = nodes.slice(start, start + concurrentChecksMax).map((node): NodeJob => {
      return { mode: "check", node, image: images.get(getArchitecture(node)) ?? "" };
    });
    printLine(cli, `Checking ${jobs.map(({ node }) => getHostname(node)).join(", ")}.`);
    problems.push(...(await checkNodes(context, jobs)));
  }
  refuseIfAny(target, problems);
  return images;
}

async function checkNodes(
  { cli, lock, timeoutMs }: UpgradeRunOptions,
  jobs: readonly NodeJob[],
): Promise<readonly string[]> {
  const problems: string[] = [];
  const open = new Set(jobs);
  const reason = await pollUntil(cli, timeoutMs, async () => {
    await lock.beat();
    let waitsFor = "";
    for (const job of open) {
      const state = await inspectJob(cli, getJobName(job));
      const name = getHostname(job.node);
      if (state.kind === "absent") await startJob(cli, job);
      if (state.kind === "active" && state.reason !== "") waitsFor = `${name}: ${state.reason}`;
      if (state.kind === "failed")
        problems.push(`node ${name} cannot be upgraded: ${state.reason}`);
      if (state.kind === "failed" || state.kind === "ended") open.delete(job);
    }
    if (open.size > 0) return waitsFor;
    await removeJobs(cli, "check");
    return null;
  });
  if (reason === null) return problems;
  const names = [...open].map(({ node }) => getHostname(node)).join(", ");
  return [...problems, `the check of ${names} has not ended in time${reason && `: ${reason}`}`];
}

function printPlan(
  cli: Cli,
  remaining: readonly NodeJson[],
  all: readonly NodeJson[],
  { version }: UpgradeTarget,
): void {
  printLine(cli, `These nodes get ${version}, in this order:`);
  for (const node of remaining) {
    printLine(cli, `  ${getHostname(node)} (${getRole(node)}, ${getVersion(node)})`);
  }
  const isManager = (node: NodeJson) => getRole(node) !== "worker";
  if (remaining.some(isManager) && all.filter(isManager).length < 3) {
    warn(
      cli,
      "WARNING: With fewer than three managers, the swarm cannot be changed while one restarts. Containers keep running.",
    );
  }
}

function refuseIfAny({ version }: UpgradeTarget, obstacles: readonly string[]): void {
  if (obstacles.length === 0) return;
  const lines = obstacles.slice(0, listedObstaclesMax).map((text) => `  - ${text}`);
  const rest = obstacles.length - lines.length;
  const list = [...lines, ...(rest > 0 ? [`  - and ${rest} more`] : [])].join("\n");
  throw failure("conflict", `The swarm cannot be upgraded to ${version}:\n${list}`);
}

/** Also runs after Ctrl-C. The job of an installation stays, so that the next command can follow it. */
async function cleanUp({ cli: interruptible, lock }: UpgradeRunOptions): Promise<void> {
  const cli = { ...interruptible, signal: new AbortController().signal };
  if (interruptible.signal.aborted) {
    warn(
      cli,
      'An installation that has begun continues. Run the command again to finish the upgrade, or "shoal swarm abort-upgrade".',
    );
  }
  try {
    await lock.leave(cli);
    await removeJobs(cli, "check");
    if (!interruptible.signal.aborted) await removePackageImages(cli);
  } catch (error) {
    if (!(error instanceof ShoalError) && !isTransient(error)) throw error;
    warn(
      cli,
      `WARNING: The jobs and the image of the upgrade could not be removed, which "shoal swarm abort-upgrade" does later: ${errorMessage(error)}`,
    );
  }
}
