/** The `shoal context` commands, for a computer without the Docker CLI. Both share the contexts. */

import { existsSync } from "node:fs";
import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { listFormatFlag, quietFlag } from "../common-flags.ts";
import {
  checkContextName,
  findContext,
  listContexts,
  type NewContext,
  removeContext,
  type StoredContext,
  setContextHost,
  setCurrentContext,
  writeContext,
} from "../context-store.ts";
import { contextDirectory, readDockerConfig } from "../docker-config.ts";
import { forEach } from "../each.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { defaultEndpointHost, parseHost } from "../host.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { readFileOrInput } from "../user-file.ts";
import { readContextArchive } from "./context-archive.ts";

const dockerFlag: FlagSpec = {
  name: "docker",
  kind: "string",
  help: "The daemon's address, as host=ssh://USER@HOST",
};

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] CONTEXT",
  summary: "Create a context",
  arguments: [1, 1],
  flags: [{ name: "description", kind: "string", help: "Description of the context" }, dockerFlag],
  run: async ({ cli, args: [name = ""], flags }) => {
    const host = readHost(flags);
    addContext(cli, { name, host, description: flags.text("description") ?? "", swarmId: null });
    warn(cli, `Successfully created context ${JSON.stringify(name)}`);
    return 0;
  },
};

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS] CONTEXT",
  summary: "Change the address of a context, and keep its certificates",
  arguments: [1, 1],
  flags: [dockerFlag],
  run: async ({ cli, args: [name = ""], flags }) => {
    if (findContext(cli.env, name) === null) throw notFound(name);
    setContextHost(cli.env, name, readHost(flags));
    printLine(cli, name);
    warn(cli, `Successfully updated context ${JSON.stringify(name)}`);
    return 0;
  },
};

const importCommand: CommandSpec = {
  name: "import",
  usage: "CONTEXT FILE|-",
  summary: "Import a context from a tar file",
  arguments: [2, 2],
  run: async ({ cli, args: [name = "", file = ""] }) => {
    const archive = await readFileOrInput(file, cli.input);
    addContext(cli, await readContextArchive(name, archive, file === "-" ? "STDIN" : file));
    warn(cli, `Successfully imported context ${JSON.stringify(name)}`);
    return 0;
  },
};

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

export const contextCommands: readonly CommandSpec[] = [create, importCommand, ls, rm, update, use];

function readHost(flags: Flags): string {
  const setting = flags.text("docker") ?? "";
  const [, host] = /^host=([^,]+)$/.exec(setting) ?? [];
  if (host === undefined || parseHost(host, null) === null) {
    throw failure(
      "invalid",
      `invalid --docker ${JSON.stringify(setting)}: use host=ssh://USER@HOST, or a tcp:// or unix:// address. For TLS settings, use "docker context create".`,
    );
  }
  return host;
}

function addContext(cli: Cli, context: NewContext): void {
  const { name } = context;
  checkContextName(name);
  if (findContext(cli.env, name) !== null) {
    throw failure(
      "conflict",
      say`context "${name}" already exists. To replace it, first run ${command("context rm", name, { flags: ["--force"] })}.`,
    );
  }
  const tlsDirectory = contextDirectory(cli.env, "tls", name);
  if (existsSync(tlsDirectory)) {
    throw failure(
      "conflict",
      say`cannot create context "${name}": ${tlsDirectory} has TLS files for this name, possibly from an interrupted import. Choose another name, or to delete them, run ${command("context rm", name, { flags: ["--force"] })}.`,
    );
  }
  writeContext(cli.env, context);
  printLine(cli, name);
}

function notFound(name: string): Error {
  return failure("not-found", `context ${JSON.stringify(name)}: context not found`);
}
