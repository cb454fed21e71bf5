/** `shoal system survey-backup`: the server's part of the checks of `shoal swarm create --restore`. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { failure } from "../../../lib/errors.ts";
import type { SurveyRequest } from "../model/plan.ts";

export const surveyBackup: CommandSpec = {
  name: "survey-backup",
  usage: "",
  summary: "Verify a swarm's backup before a restore; clients run this over SSH",
  arguments: [0, 0],
  async run({ cli }) {
    const request = (await json(cli.input()).catch(() => null)) as SurveyRequest | null;
    if (typeof request?.file !== "string") {
      throw failure(
        "invalid",
        'standard input has no request; use "shoal swarm create --restore --dry-run"',
      );
    }
    const [{ surveyRepository }, { createRepositoryOpener }, { fetchRoot }] = await Promise.all([
      import("../restore/survey.ts"),
      import("../repository/swarm-repository.ts"),
      import("../../../io/cluster/client.ts"),
    ]);
    const { HTTP_PROXY = "", HTTPS_PROXY = "", NO_PROXY = "" } = cli.env;
    const proxies = { httpProxy: HTTP_PROXY, httpsProxy: HTTPS_PROXY, noProxy: NO_PROXY };
    const workDirectory = await mkdtemp(join(tmpdir(), "shoal-survey-"));
    try {
      const survey = await surveyRepository(request, {
        openRepository: createRepositoryOpener({ workDirectory, proxies }),
        answers: (address, digest) =>
          fetchRoot(address, digest).then(
            () => true,
            () => false,
          ),
        signal: cli.signal,
      });
      printLine(cli, `shoal-survey ${JSON.stringify(survey)}`);
    } finally {
      await rm(workDirectory, { recursive: true, force: true });
    }
    return 0;
  },
};
