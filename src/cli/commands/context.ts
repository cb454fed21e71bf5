/** The `shoal context` commands, for a computer without the Docker CLI. Both share the contexts. */
import { failure } from "../../lib/errors.ts";
import { printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { listFormatFlag, quietFlag } from "../common-flags.ts";
import {
  findContext,
  listContexts,
  removeContext,
  type StoredContext,
  setCurrentContext,
} from "../context-store.ts";
import { readDockerConfig } from "../docker-config.ts";
import { forEach } from "../each.ts";
import { defaultEndpointHost } from "../host.ts";
import { type ListLayout, renderList } from "../output/list.ts";

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List contexts",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only show context names")],
  run: async ({ cli, flags }) => {
    const current = cli.selectedContext?.() ?? "default";
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    const isTable = !format.quiet && (format.format ?? "table").startsWith("table");
    const layout: ListLayout<StoredContext> = {
      columns: {
        Current: { header: "CURRENT", value: ({ name }) => String(name === current), bool: true },
        Description: { header: "DESCRIPTION", value: ({ description }) => description },
        DockerEndpoint: { header: "DOCKER ENDPOINT", value: ({ host }) => host },
        Name: {
          header: "NAME",
          value: ({ name }) => (isTable && name === current ? `${name} *` : name),
        },
      },
      table: ["Name", "Description", "DockerEndpoint"],
      quiet: "Name",
    };
    const description = "Current DOCKER_HOST based configuration";
    const local = {
      name: "default",
      description,
      host: defaultEndpointHost(cli.env),
      swarmId: null,
    };
    cli.out.write(renderList(layout, [local, ...listContexts(cli.env)], format));
    return 0;
  },
};

const use: CommandSpec = {
  name: "use",
  usage: "CONTEXT",
  summary: "Set the current context of shoal and of the Docker CLI",
  arguments: [1, 1],
  run: async ({ cli, args: [name = ""] }) => {
    if (name !== "default" && findContext(cli.env, name) === null) throw notFound(name);
    setCurrentContext(cli.env, name === "default" ? null : name);
    printLine(cli, name);
    warn(cli, `Current context is now ${JSON.stringify(name)}`);
    const variable = ["DOCKER_HOST", "SHOAL_HOST", "DOCKER_CONTEXT"].find((key) => cli.env[key]);
    if (variable !== undefined) {
      warn(cli, `Warning: The environment variable ${variable} overrides it. Unset the variable.`);
    }
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "[OPTIONS] CONTEXT [CONTEXT...]",
  summary: "Remove one or more contexts",
  arguments: [1, null],
  flags: [
    { name: "force", short: "f", kind: "bool", help: "Force the removal of a context in use" },
  ],
  run: async ({ cli, args, flags }) =>
    await forEach(cli, args, async (name) => {
      if (name === "default") throw failure("invalid", 'context "default" cannot be removed');
      const isCurrent = readDockerConfig(cli.env).currentContext === name;
      if (!flags.isEnabled("force")) {
        if (findContext(cli.env, name) === null) throw notFound(name);
        if (isCurrent) {
          throw failure("conflict", `context "${name}" is in use, set -f flag to force remove`);
        }
      }
      if (isCurrent) setCurrentContext(cli.env, null);
      removeContext(cli.env, name);
      printLine(cli, name);
    }),
};

export const contextCommands: readonly CommandSpec[] = [ls, rm, use];

function notFound(name: string): Error {
  return failure("not-found", `context ${JSON.stringify(name)}: context not found`);
}
