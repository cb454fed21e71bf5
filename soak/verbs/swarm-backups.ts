/** The steps that back up the whole swarm to a repository, check that backup, and restore it. */
import type { Survey, SurveyRequest } from "../../src/features/swarm-backups/model/plan.ts";
import { readLoss } from "../judges/advice.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import { backupSecret } from "../stack-file.ts";
import { type Verb, when } from "./verb.ts";

/** The schedule makes backups coincide with the episode's faults, which tests new leaders. */
const settings = `--backup ${backupSecret} --backup-schedule '* * * * *' --backup-keep 24h`;
const restoreMsMax = 400_000;

/** Runs the checks of `shoal swarm create --restore --drill`, which read every snapshot. */
async function survey(operator: Operator, snapshot: string): Promise<Survey> {
  const request: SurveyRequest = {
    file: Buffer.from(operator.repositoryFile).toString("base64"),
    servers: operator.nodes.map((hostname) => ({
      hostname,
      address: "",
      role: operator.site.managers.includes(hostname) ? "manager" : "worker",
      freeBytes: 2 ** 40,
      reachesRepository: true,
    })),
    at: [snapshot],
    without: [],
    isDrill: true,
  };
  const input = JSON.stringify(request);
  const out = await outputOf(operator, "root", "shoal system survey-backup", { input });
  return JSON.parse(out.replace(/^shoal-survey /, ""));
}

/** Returns the ID of the new snapshot. */
export async function backUpSwarm(operator: Operator): Promise<string> {
  const line = operator.hasSwarmBackups ? "shoal swarm backup" : `shoal swarm update ${settings}`;
  operator.hasSwarmBackups = true;
  const out = await outputOf(operator, "root", line);
  const [, snapshot = ""] = /Created snapshot (\w{8})/.exec(out) ?? [];
  confirm(snapshot !== "", "a backup of the swarm names no snapshot", out);
  return snapshot;
}

/** Restores the swarm on one empty server. Only the rows after the times in its plan may be lost. */
export async function restoreSwarm(operator: Operator, node: string): Promise<void> {
  const { site, books, repositoryFile } = operator;
  const create = async (flags: readonly string[]) => {
    const line = [
      `shoal swarm create --restore ${site.provideFile(repositoryFile)}`,
      ...flags,
      "localhost",
    ].join(" ");
    operator.note(`# On ${node}: ${line}`);
    operator.runs.noteCommand(line.split(" "));
    const { out, err } = await site.runOnServer(node, line, restoreMsMax);
    return out + err;
  };
  let output = await create([]);
  const choices = [...output.matchAll(/Choose the snapshot of .*?(--at \w+)/g)];
  if (choices.length > 0) output = await create(choices.map(([, flag = ""]) => flag));
  // The services that need a worker, or a volume without a backup, are left to the advice.
  if (!/^The restore is (complete|not complete, but the swarm runs)/m.test(output)) {
    throw new BrokenPromise("disasters", "the swarm is not restored from its repository", output);
  }
  for (const { volume, ledger } of books) {
    const takenAt = RegExp(`^volume ${volume} +\\w+ +(\\S+Z) `, "m").exec(output)?.[1];
    if (takenAt !== undefined) ledger.allowLoss(readLoss(takenAt), site.now());
  }
}

const scheduleBackups: Verb = {
  name: "schedule-swarm-backups",
  theme: "swarm-backups",
  weight: ({ operator: { isDisturbed, hasSwarmBackups, site } }) =>
    when(!isDisturbed && !site.isEarlierBuild, hasSwarmBackups ? 2 : 6),
  async run({ operator }) {
    const snapshot = await backUpSwarm(operator);
    const info = await outputOf(operator, "root", "shoal info");
    confirm(/images: the changes since/.test(info), "the swarm's backup is not shown", info);
    const { plan, problems } = await survey(operator, snapshot);
    // A volume whose data was replaced can have snapshots between which an operator must choose.
    const faults = problems.filter((problem) => !problem.startsWith("Choose the snapshot"));
    if (plan !== null && faults.length === 0) return;
    throw new BrokenPromise("backups", "the swarm's backup does not restore", problems.join("\n"));
  },
};

export const swarmBackupVerbs: readonly Verb[] = [scheduleBackups];
