/**
 * Stands in for the commands that would run restic, a shell or SSH. They take the production steps
 * of `shoal swarm create --restore` on one server that has Shoal's package.
 */
import { readFileSync } from "node:fs";
import { json } from "node:stream/consumers";
import { type Cli, createOutputs, printLine, printLines, warn } from "../../src/cli/cli.ts";
import { describeRestoredSwarm, formatPlan } from "../../src/features/swarm-backups/cli/report.ts";
import { beginRestore, finishRestore } from "../../src/features/swarm-backups/cli/restore.ts";
import type { SurveyRequest } from "../../src/features/swarm-backups/model/plan.ts";
import { surveyRepository } from "../../src/features/swarm-backups/restore/survey.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import { createClient, type Program } from "./commands.ts";
import type { ImageDaemon } from "./image-daemon.ts";

function survey(
  { cluster, openRepository }: ImageDaemon,
  request: SurveyRequest,
  signal: AbortSignal,
) {
  const answers = async (address: string) =>
    cluster.machines.some(({ clusterAddress, isUp }) => clusterAddress === address && isUp);
  return surveyRepository(request, { openRepository, answers, signal });
}

/** Returns `shoal system survey-backup`. */
export function createSurveyProgram(daemon: ImageDaemon): Program {
  return async (_args, { input, out }, signal, waitFor) => {
    const request = (await json(input())) as SurveyRequest;
    out.write(`shoal-survey ${JSON.stringify(await waitFor(survey(daemon, request, signal)))}\n`);
    return 0;
  };
}

/** Returns `shoal swarm create --restore FILE [--at ID]... localhost`. */
export function createRestoreProgram(daemon: ImageDaemon): Program {
  return async (args, terminal, signal, waitFor) => {
    const api = createClient(terminal.agent);
    const cli: Cli = { ...terminal, ...createOutputs(terminal, args), engine: () => api, signal };
    const readFlag = (name: string) => args.filter((_, index) => args[index - 1] === name);
    const file = readFileSync(readFlag("--restore")[0] ?? "", "base64");
    const { name: address } = daemon.node;
    const { availableBytes: freeBytes } = await daemon.readSpace();
    const request: SurveyRequest = {
      file,
      servers: [
        { hostname: address, address, role: "manager", freeBytes, reachesRepository: true },
      ],
      at: readFlag("--at"),
      without: [],
      isDrill: false,
      mayChangeRoles: true,
    };
    const { plan, problems } = await waitFor(survey(daemon, request, signal));
    for (const problem of problems) warn(cli, `Error: ${problem}`);
    if (plan === null || problems.length > 0) return 1;
    cli.out.write(`${formatPlan(plan, cli.now())}\n`);
    try {
      await beginRestore(api, { file, plan, address }, (line) => printLine(cli, line));
      const isComplete = await finishRestore(cli, api);
      printLines(cli, describeRestoredSwarm(plan, isComplete));
      return isComplete ? 0 : 1;
    } catch (error) {
      warn(cli, `Error: ${errorMessage(error)}`);
      return 1;
    }
  };
}
