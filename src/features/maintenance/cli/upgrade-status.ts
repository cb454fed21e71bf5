/** Runs `shoal swarm upgrade --status` and `shoal swarm abort-upgrade`. */

import { type Cli, printLine } from "../../../cli/cli.ts";
import { renderWrappedTable } from "../../../cli/output/table.ts";
import { getText, type Message, say } from "../../../lib/advice.ts";
import { adviseOnUpgrade } from "../model/advice.ts";
import type { UpgradeRecord } from "../model/upgrade.ts";
import { removeJobs } from "./node-jobs.ts";
import { removePackageImages } from "./package-image.ts";
import { listNodes } from "./swarm-survey.ts";
import { requireAdmin } from "./upgrade.ts";
import { readUpgrade, removeUpgrade } from "./upgrade-lock.ts";
import { getHostname, getRole, getVersion } from "./upgrade-plan.ts";

/** Returns exit code 1 if an upgrade has stopped. */
export async function showUpgrade(cli: Cli): Promise<number> {
  await requireAdmin(cli);
  const record = (await readUpgrade(cli))?.record ?? null;
  printLine(cli, record === null ? "No upgrade is in progress." : getText(describe(record)));
  const rows = (await listNodes(cli))
    .map((node) => [getHostname(node), getRole(node), node.Status.State, getVersion(node)])
    .sort(([a = ""], [b = ""]) => a.localeCompare(b, "en", { numeric: true }));
  cli.out.write(`\n${renderWrappedTable(["NODE", "ROLE", "STATE", "VERSION"], rows, null)}`);
  return record !== null && (record.failure !== null || record.runId === null) ? 1 : 0;
}

export async function abortUpgrade(cli: Cli): Promise<number> {
  await requireAdmin(cli);
  const stored = await readUpgrade(cli);
  if (stored !== null) await removeUpgrade(cli, stored);
  await removeJobs(cli);
  await removePackageImages(cli);
  printLine(
    cli,
    stored === null
      ? "No upgrade is in progress."
      : `The upgrade to ${stored.record.version} is aborted. An installation that has begun continues, and no further one begins.`,
  );
  return 0;
}

function describe({ version, node, runId, failure }: UpgradeRecord): Message {
  const subject = `The upgrade to ${version}`;
  if (node === null) return `${subject} is checking the nodes.`;
  if (failure !== null) {
    return say`${subject} has stopped at node ${node.hostname}: ${failure}. ${adviseOnUpgrade(node.hostname)}`;
  }
  if (runId !== null) return `${subject} has reached node ${node.hostname}.`;
  return `${subject} was interrupted at node ${node.hostname}. Run the same command again to continue.`;
}
