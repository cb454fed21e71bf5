/**
 * The `shoal stack` commands: deploy, ls, ps and rm. The Docker CLI provides the other stack
 * commands.
 */

import { dirname, resolve } from "node:path";
import { buffer } from "node:stream/consumers";
import { readYaml } from "../../daemon/yaml.ts";
import { resolveModes } from "../../deploy/deploy-plan.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { decodeYaml } from "../../lib/yaml-text.ts";
import { createStack, type Stack, stackLabel } from "../../specs/stack/stack.ts";
import { readStack } from "../../specs/stack/stack-file.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import { filterQuery } from "../client.ts";
import type { CommandSpec } from "../command.ts";
import { readEnvFile } from "../env-file.ts";
import { deployStack } from "../stack/deploy.ts";
import { waitForStack } from "../stack/wait.ts";
import { readUserFile } from "../user-file.ts";
import { quietFlag } from "./common-flags.ts";
import { forEach } from "./each.ts";
import { stackLs, stackPs } from "./stack-list.ts";

/** The default timeout of `--wait`. */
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
    {
      name: "detach",
      short: "d",
      kind: "bool",
      help: "Exit immediately instead of waiting for the stack services to converge",
      default: "true",
    },
    { name: "prune", kind: "bool", help: "Prune services that are no longer referenced" },
    quietFlag("Suppress progress output"),
    {
      name: "resolve-image",
      kind: "string",
      help: 'Query the registry to resolve image digest and supported platforms ("always", "changed", "never")',
      default: '"always"',
    },
    {
      name: "timeout",
      kind: "duration",
      help: "Maximum time to wait before exiting with code 1 (implies --wait)",
      default: "10m0s",
    },
    { name: "wait", short: "w", kind: "bool", help: "Wait until all services are running" },
    {
      name: "with-registry-auth",
      kind: "bool",
      help: "Send registry authentication details to Swarm agents",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const name = args[0] ?? "";
    if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/.test(name)) {
      throw failure("invalid", `invalid stack name: ${JSON.stringify(name)}`);
    }
    const mode = flags.text("resolve-image") ?? "always";
    const resolveImage = resolveModes.find((candidate) => candidate === mode);
    if (resolveImage === undefined) {
      throw failure("invalid", `Invalid option ${mode} for flag --resolve-image`);
    }
    const timeoutNs = flags.durationNs("timeout");
    const shouldWait = flags.isEnabled("wait") || timeoutNs !== null;
    if (shouldWait && flags.isEnabled("detach")) {
      throw failure("invalid", "--detach cannot be combined with --wait or --timeout");
    }
    const paths = flags.list("compose-file").flatMap((input) => input.split(","));
    await deployStack(cli, name, await loadStack(cli, name, paths), {
      prune: flags.isEnabled("prune"),
      resolveImage,
      withRegistryAuth: flags.isEnabled("with-registry-auth"),
    });
    if (!shouldWait && (!flags.has("detach") || flags.isEnabled("detach"))) return 0;
    const timeoutMs = timeoutNs === null ? defaultWaitMs : timeoutNs / nsPerMs;
    await waitForStack(cli, name, timeoutMs, flags.isEnabled("quiet"));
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
      let removedCount = 0;
      for (const kind of ["service", "secret", "config", "network"]) {
        const rows = await cli
          .engine()
          .json<StackObjectJson[]>("GET", `/${kind}s`, { query: { filters } });
        for (const row of rows) {
          printLine(cli, `Removing ${kind} ${row.Spec?.Name ?? row.Name ?? ""}`);
          await cli.engine().json("DELETE", `/${kind}s/${row.ID ?? row.Id ?? ""}`);
          removedCount += 1;
        }
      }
      if (removedCount === 0) throw failure("not-found", `Nothing found in stack: ${stack}`);
    }),
};

/**
 * A service, secret, config or network. Networks use `Id` and `Name`, and the others use `ID` and
 * `Spec.Name`.
 */
interface StackObjectJson {
  readonly ID?: string;
  readonly Id?: string;
  readonly Name?: string;
  readonly Spec?: { readonly Name?: string };
}

export const stackCommands: readonly CommandSpec[] = [deploy, stackLs, stackPs, rm];

/**
 * Reads the stack files and prints their warnings. Relative paths are resolved against the
 * directory of the first file.
 */
async function loadStack(cli: Cli, name: string, paths: readonly string[]): Promise<Stack> {
  const [first] = paths;
  if (first === undefined) throw failure("invalid", "Specify a Compose file (with --compose-file)");
  const documents: unknown[] = [];
  for (const path of paths) {
    const bytes = path === "-" ? await buffer(cli.input()) : readUserFile(path);
    documents.push(readYaml(decodeYaml(bytes, path), (message) => warn(cli, message)));
  }
  const directory = dirname(resolve(first));
  const path = (input: string) => {
    const expanded = input.replace(/^~/, () => cli.env["HOME"] ?? "~");
    return expanded.startsWith("/") ? expanded : resolve(directory, expanded);
  };
  const { file, ignored, warnings } = readStack(documents, cli.env, (input) =>
    readEnvFile(path(input)),
  );
  if (ignored.length > 0) warn(cli, `Ignoring unsupported options: ${ignored.join(", ")}\n`);
  for (const warning of warnings) warn(cli, warning);
  return createStack(name, { file, path });
}
