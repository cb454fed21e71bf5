/** The verb that schedules the swarm's backups, and checks that a restore could use the newest one. */
import type { Survey, SurveyRequest } from "../../src/features/swarm-backups/model/plan.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import { backupSecret } from "../stack-file.ts";
import { type Verb, when } from "./verb.ts";

/** The schedule makes backups coincide with the episode's faults, which tests new leaders. */
const settings = `--backup ${backupSecret} --backup-schedule '* * * * *' --backup-keep 24h`;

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

const scheduleBackups: Verb = {
  name: "schedule-swarm-backups",
  theme: "backups",
  needsRealNodes: true,
  weight: ({ operator: { isDisturbed, hasSwarmBackups, site } }) =>
    when(!isDisturbed && !site.isEarlierBuild, hasSwarmBackups ? 2 : 6),
  async run({ operator }) {
    const line = operator.hasSwarmBackups ? "shoal swarm backup" : `shoal swarm update ${settings}`;
    operator.hasSwarmBackups = true;
    const out = await outputOf(operator, "root", line);
    const [, snapshot = ""] = /Created snapshot (\w{8})/.exec(out) ?? [];
    confirm(snapshot !== "", "a backup of the swarm names no snapshot", out);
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
