/** `shoal stack`: deploy, rm. The other commands of stacks are docker's. */
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { failure, messageOf } from "../../lib/errors.ts";
import { nsPerMs } from "../../model/defaults.ts";
import { readYaml } from "../../node/yaml.ts";
import { stackLabel, stackOf } from "../../specs/stack/stack.ts";
import { readStack } from "../../specs/stack/stack-file.ts";
import { type Cli, say } from "../cli.ts";
import { filterQuery } from "../client.ts";
import type { CommandSpec } from "../command.ts";
import { deployStack, warnOfIgnored } from "../stack/deploy.ts";
import { waitForStack } from "../stack/wait.ts";
import { quietFlag } from "./common-flags.ts";
import { forEach } from "./each.ts";

/** The time that `--wait` gives when no other is asked for, in milliseconds. */
const defaultWaitMs = 600_000;

const deploy: CommandSpec = {
  name: "deploy",
  aliases: ["up"],
  usage: "[OPTIONS] STACK",
  summary: "Deploy a new stack or update an existing stack",
  arguments: [1, 1],
  flags: [
    {
      name: "compose-file",
      short: "c",
      kind: "list",
      shown: "strings",
      help: 'Path to a Compose file, or "-" to read from stdin',
    },
    { name: "prune", kind: "bool", help: "Prune services that are no longer referenced" },
    quietFlag("Suppress progress output"),
    {
      name: "timeout",
      kind: "duration",
      help: "How long to wait; exit code 1 when it is over (implies --wait)",
      default: "10m0s",
    },
    { name: "wait", short: "w", kind: "bool", help: "Wait until all services run" },
  ],
  run: async ({ cli, args, flags }) => {
    const name = args[0] ?? "";
    if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/.test(name)) {
      throw failure("invalid", `invalid stack name: ${JSON.stringify(name)}`);
    }
    const paths = flags.list("compose-file").flatMap((given) => given.split(","));
    const [first] = paths;
    if (first === undefined) {
      throw failure("invalid", "Specify a Compose file (with --compose-file)");
    }
    const documents: unknown[] = [];
    for (const path of paths) documents.push(readYaml(await readText(cli, path)));
    const { file, ignored } = readStack(documents, cli.env);
    warnOfIgnored(cli, ignored);
    const directory = first === "-" ? process.cwd() : dirname(resolve(first));
    const path = (given: string) => resolve(directory, given.replace(/^~/, cli.env["HOME"] ?? "~"));
    const stack = stackOf(name, { file, path, environment: cli.env });
    await deployStack(cli, name, stack, { prune: flags.on("prune") });
    const timeoutNs = flags.ns("timeout");
    if (!flags.on("wait") && timeoutNs === null) return 0;
    const timeoutMs = timeoutNs === null ? defaultWaitMs : timeoutNs / nsPerMs;
    await waitForStack(cli, name, timeoutMs, flags.on("quiet"));
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove", "down"],
  usage: "STACK [STACK...]",
  summary: "Remove one or more stacks",
  arguments: [1, null],
  run: async ({ cli, args }) =>
    await forEach(cli, args, async (stack) => {
      const filters = filterQuery({ label: { [`${stackLabel}=${stack}`]: true } });
      let found = 0;
      for (const noun of ["service", "secret", "config", "network"]) {
        const rows = await cli
          .engine()
          .json<StackRowJson[]>("GET", `/${noun}s`, { query: { filters } });
        for (const row of rows) {
          say(cli, `Removing ${noun} ${row.Spec?.Name ?? row.Name ?? ""}`);
          await cli.engine().json("DELETE", `/${noun}s/${row.ID ?? row.Id ?? ""}`);
          found += 1;
        }
      }
      if (found === 0) throw failure("not-found", `Nothing found in stack: ${stack}`);
    }),
};

/** A service, secret, config, or network: those of networks are written another way. */
interface StackRowJson {
  readonly ID?: string;
  readonly Id?: string;
  readonly Name?: string;
  readonly Spec?: { readonly Name?: string };
}

export const stackCommands: readonly CommandSpec[] = [deploy, rm];

async function readText(cli: Cli, path: string): Promise<string> {
  if (path === "-") return await text(cli.input());
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    throw failure("invalid", `open ${path}: ${messageOf(error)}`, error);
  }
}
