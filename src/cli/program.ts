/** Defines the command tree and the global flags of `shoal`, and runs one invocation. */

import { existsSync } from "node:fs";
import { type Command, CommanderError } from "commander";
import { shoalVersion } from "../lib/version.ts";
import { defaultDataRoot } from "../model/defaults.ts";
import { type Cli, createOutputs, type Terminal } from "./cli.ts";
import { EngineClient } from "./client.ts";
import {
  buildCommand,
  CommandError,
  type CommandSpec,
  createCommand,
  type GroupSpec,
  toCommandError,
} from "./command.ts";
import { completionCommand } from "./commands/completion.ts";
import { type FlagSpec, Flags } from "./flag.ts";
import { type HostOptions, hasHostFlag, resolveEndpoint, selectedContext } from "./host.ts";
import { quorumHint } from "./quorum.ts";
import { formatRootHelp } from "./root-help.ts";
import { commandHint, errorHint } from "./suggestions.ts";

/** Commands are loaded on demand, so that none of them slows down the start of the others. */
interface CommandModule {
  /** The names of the commands that `load` returns. */
  readonly names: readonly string[];
  load(): Promise<readonly CommandSpec[]>;
}
interface LazyGroup extends Omit<GroupSpec, "commands"> {
  load(): Promise<GroupSpec["commands"]>;
}
const machineGroup: LazyGroup = {
  name: "machine",
  summary: "Manage machines for tests",
  // These are docker-machine's global flags.
  flags: [
    { name: "debug", short: "D", kind: "bool", help: "Enable debug mode" },
    {
      name: "storage-path",
      short: "s",
      kind: "string",
      help: "Directory in which machines are stored (MACHINE_STORAGE_PATH)",
    },
    {
      name: "native-ssh",
      kind: "bool",
      help: "Ignored; accepted for compatibility with docker-machine",
    },
  ],
  async load() {
    const { machineCommands } = await import("./commands/machine.ts");
    const { faultCommands } = await import("./commands/machine-fault.ts");
    const { clusterGroup } = await import("./commands/cluster.ts");
    return [...machineCommands, ...faultCommands, clusterGroup];
  },
};
const raftGroup: LazyGroup = {
  name: "raft",
  summary: `Check and repair the Raft log of a stopped manager (under ${defaultDataRoot})`,
  load: async () => (await import("./commands/raft.ts")).raftCommands,
};
const contextGroup: LazyGroup = {
  name: "context",
  summary: "Manage the saved connections to swarms",
  load: async () => (await import("./commands/context.ts")).contextCommands,
};
const secretGroup: LazyGroup = {
  name: "secret",
  summary: "Manage Swarm secrets",
  load: async () => (await import("./commands/secret.ts")).secretCommands,
};
const stackGroup: LazyGroup = {
  name: "stack",
  summary: "Plan, deploy and roll back Compose projects and stack files",
  load: async () => (await import("../features/stacks/cli/stack.ts")).stackCommands,
};
const volumeGroup: LazyGroup = {
  name: "volume",
  summary: "Manage the volumes that follow their tasks or are pinned to a node",
  load: async () => (await import("../features/volumes/cli/volume.ts")).volumeCommands,
};
const alertGroup: LazyGroup = {
  name: "alert",
  summary: "Manage alerts, their receivers and silences",
  load: async () => (await import("../features/alerts/cli/alert.ts")).alertCommands,
};
const issuerGroup: LazyGroup = {
  name: "issuer",
  summary: "Manage the OpenID Connect providers that people and pipelines log in with",
  load: async () => (await import("../features/login/cli/issuer.ts")).issuerCommands,
};
const httpGroup: LazyGroup = {
  name: "http",
  summary: "Manage HTTP routes and their certificates",
  load: async () => [
    ...(await import("../features/http/cli/http.ts")).httpCommands,
    (await import("../features/history/cli/paths.ts")).paths,
  ],
};
/** `shoal import docker` shares its first word with the command that imports an image. */
const importGroup: LazyGroup = {
  name: "import",
  summary: "Take over another engine",
  load: async () => [(await import("./commands/import-docker.ts")).importDockerGroup],
};
const groups: readonly LazyGroup[] = [
  alertGroup,
  contextGroup,
  httpGroup,
  {
    name: "image",
    summary: "Manage images",
    load: async () => (await import("./commands/image.ts")).imageSubcommands,
  },
  issuerGroup,
  machineGroup,
  {
    name: "network",
    summary: "Manage networks",
    load: async () => (await import("./commands/network.ts")).networkCommands,
  },
  {
    name: "node",
    summary: "Manage Swarm nodes",
    load: async () => (await import("./commands/node.ts")).nodeCommands,
  },
  {
    name: "quota",
    summary: "Manage the quotas of stacks",
    load: async () => (await import("../features/access/cli/quota.ts")).quotaCommands,
  },
  raftGroup,
  {
    name: "registry",
    summary: "Manage the registry logins of the swarm",
    load: async () => (await import("./commands/registry.ts")).registryCommands,
  },
  secretGroup,
  {
    name: "service",
    summary: "Explain, scale, update and enter services",
    load: async () => (await import("./commands/service.ts")).serviceCommands,
  },
  stackGroup,
  {
    name: "swarm",
    summary: "Create, upgrade and back up the swarm",
    load: async () => (await import("./commands/swarm.ts")).swarmCommands,
  },
  {
    name: "system",
    summary: "Show and free the disk space of nodes",
    load: async () => (await import("./commands/disk-space.ts")).systemSubcommands,
  },
  {
    name: "user",
    summary: "Manage users",
    load: async () => (await import("../features/access/cli/user.ts")).userCommands,
  },
  volumeGroup,
];
/** The commands outside the groups, by module. */
export const commandModules: readonly CommandModule[] = [
  {
    names: ["ps", "logs", "top", "inspect"],
    async load() {
      const { containerCommands } = await import("./commands/container.ts");
      const { withLogSearch } = await import("../features/logs/cli/logs.ts");
      return containerCommands.map((spec) => (spec.name === "logs" ? withLogSearch(spec) : spec));
    },
  },
  {
    names: ["images", "load", "import", "rmi", "tag"],
    load: async () => (await import("./commands/image.ts")).imageCommands,
  },
  {
    names: ["version", "info", "events"],
    load: async () => (await import("./commands/system.ts")).systemCommands,
  },
  { names: ["audit"], load: async () => [(await import("../features/access/cli/audit.ts")).audit] },
  { names: ["dashboard"], load: async () => [(await import("./commands/dashboard.ts")).dashboard] },
  { names: ["doctor"], load: async () => [(await import("./commands/doctor.ts")).doctor] },
  {
    names: ["login"],
    load: async () => [(await import("../features/login/cli/login-command.ts")).login],
  },
  { names: ["simulate"], load: async () => [(await import("./commands/simulate.ts")).simulate] },
  {
    names: ["whoami"],
    load: async () => [(await import("../features/access/cli/user.ts")).whoami],
  },
  {
    names: ["completion"],
    load: async () => [
      completionCommand(async (shell) => {
        const { completionScript } = await import("./completion.ts");
        return completionScript(shell, "shoal", await loadCommandTree(), globalFlags);
      }),
    ],
  },
];

export const globalFlags: readonly FlagSpec[] = [
  {
    name: "config",
    kind: "string",
    help: "Location of client config files, with contexts and registry logins (DOCKER_CONFIG)",
  },
  {
    name: "context",
    short: "c",
    kind: "string",
    help: 'Name of the Docker context to connect with (overrides DOCKER_HOST, DOCKER_CONTEXT and "docker context use")',
  },
  { name: "debug", short: "D", kind: "bool", help: "Enable debug mode" },
  {
    name: "host",
    short: "H",
    kind: "list",
    help: "Daemon socket to connect to (DOCKER_HOST, SHOAL_HOST)",
  },
  { name: "log-level", short: "l", kind: "string", help: "Set the logging level", default: "info" },
  { name: "tls", kind: "bool", help: "Use TLS; implied by --tlsverify" },
  { name: "tlscacert", kind: "string", help: "Trust certs signed only by this CA" },
  { name: "tlscert", kind: "string", help: "Path to TLS certificate file" },
  { name: "tlskey", kind: "string", help: "Path to TLS key file" },
  { name: "tlsverify", kind: "bool", help: "Use TLS and verify the remote" },
  { name: "version", short: "v", kind: "bool", help: "Print version information and quit" },
];

/**
 * Runs the CLI with the arguments that follow the program name, and returns the exit code. It
 * throws only in case of a bug.
 */
export async function runShoal(
  argv: readonly string[],
  terminal: Terminal,
  signal: AbortSignal,
): Promise<number> {
  const args = withHelpFlag(argv);
  // Do not parse flags after an unknown command, so that the error names the command instead of a
  // flag.
  const root = createCommand({ name: "shoal", flags: globalFlags, flagsFirst: true });
  root.configureOutput({ writeOut: (text) => void terminal.out.write(text) });

  let engine: EngineClient | null = null;
  const cli: Cli = {
    ...terminal,
    ...createOutputs(terminal, args),
    get env() {
      const directory = new Flags(root.opts()).text("config");
      return directory === null ? terminal.env : { ...terminal.env, DOCKER_CONFIG: directory };
    },
    signal,
    args,
    hasHostFlag: () => hasHostFlag(hostOptions(root.opts())),
    selectedContext: () => selectedContext(hostOptions(root.opts()), cli.env),
    engine: () => {
      engine ??= new EngineClient(
        resolveEndpoint(hostOptions(root.opts()), cli.env),
        terminal.agent,
      );
      return engine;
    },
  };
  let exitCode = 0;
  const setExitCode = (code: number): void => {
    exitCode = code;
  };
  // Load and build only the commands that appear in the arguments. Building all of them takes as
  // long as running one. Commander cannot wait for its help, which lists them all.
  const mayAskForHelp = args.some((word) => /^(-[^-]*h|--help)/.test(word));
  const commands = await loadCommands((name) => mayAskForHelp || args.includes(name));
  root.helpInformation = () => rootHelp(commands);
  const specs = await Promise.all(
    [...groups, ...commands]
      .filter(({ name }) => args.includes(name))
      .map((spec) => {
        if (spec.name !== "import") return loadSpec(spec);
        if (isDockerImport(args)) return loadSpec(importGroup);
        return args.some((word) => /^(-h|--help)$/.test(word)) ? loadForHelp(spec) : loadSpec(spec);
      }),
  );
  for (const spec of specs) {
    root.addCommand(buildCommand(spec, "shoal", async () => cli, setExitCode));
  }
  setOutputs(root, terminal);
  root.argument("[words...]");
  root.action(async () => {
    const [word] = root.args;
    if (word !== undefined) {
      const commandNames = [
        ...groups.map(({ name }) => name),
        ...commandModules.flatMap(({ names }) => names),
      ];
      throw new CommandError(
        `shoal: unknown command: shoal ${word}${commandHint("shoal", word, commandNames)}\n\nRun 'shoal --help' for more information`,
        1,
      );
    }
    const isVersion = root.getOptionValue("version") === true;
    terminal.out.write(
      isVersion ? `Shoal version ${shoalVersion}\n` : rootHelp(await loadCommands()),
    );
  });
  try {
    await root.parseAsync([...args], { from: "user" });
    return exitCode;
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return 0;
    if (signal.aborted) return 130;
    const commandError = toCommandError(error, findInvokedCommand(root, specs, args));
    const { message } = commandError;
    cli.err.write(
      `${message}${await errorHint(cli, commandError.cause ?? commandError)}${await quorumHint(cli, message)}\n`,
    );
    return commandError.exitCode;
  } finally {
    (engine as EngineClient | null)?.close();
  }
}

/**
 * Rewrites `help COMMAND` and `GROUP help COMMAND` to use `--help`. Also rewrites docker-machine's
 * `machine -v` to the global version flag.
 */
function withHelpFlag(args: readonly string[]): readonly string[] {
  const [first, second = ""] = args;
  if (first === "machine" && args.length === 2 && /^(-v|--version)$/.test(second)) return [second];
  const index = groups.some(({ name }) => name === first) ? 1 : 0;
  return args[index] === "help" ? [...args.toSpliced(index, 1), "--help"] : args;
}

/** Loads all groups and commands. */
export async function loadCommandTree(): Promise<readonly (GroupSpec | CommandSpec)[]> {
  return await Promise.all([...groups, ...(await loadCommands())].map(loadForHelp));
}

/** Loads the modules that have a wanted command, and returns all their commands. */
async function loadCommands(isWanted = (_name: string) => true): Promise<readonly CommandSpec[]> {
  const wanted = commandModules.filter(({ names }) => names.some(isWanted));
  return (await Promise.all(wanted.map((module) => module.load()))).flat();
}

/** Loads a command as the help shows it, in which `import docker` is a subcommand of `import`. */
async function loadForHelp(
  spec: GroupSpec | LazyGroup | CommandSpec,
): Promise<GroupSpec | CommandSpec> {
  const loaded = await loadSpec(spec);
  return spec.name === "import" ? { ...loaded, below: await importGroup.load() } : loaded;
}

async function loadSpec(
  spec: GroupSpec | LazyGroup | CommandSpec,
): Promise<GroupSpec | CommandSpec> {
  if (!("load" in spec)) return spec;
  const { load, ...group } = spec;
  return { ...group, commands: await load.call(spec) };
}

/** Returns false for `shoal import docker IMAGE` if `docker` is a file that may be an image archive. */
function isDockerImport(args: readonly string[]): boolean {
  const [source, step = ""] = args.slice(args.indexOf("import") + 1);
  const isStep = /^(check|prepare|switch|back|finish|agent|--help|-h)$/.test(step);
  return source === "docker" && (isStep || !existsSync(source));
}

/** Returns the path and usage of the invoked command, for flag error messages. */
function findInvokedCommand(
  root: Command,
  specs: readonly (GroupSpec | CommandSpec)[],
  args: readonly string[],
): { path: string; usage: string } {
  let path = "shoal";
  let usage = "[OPTIONS] COMMAND [ARG...]";
  let candidates = specs;
  const flagsWithValue = new Set([
    "-H",
    "--host",
    "-l",
    "--log-level",
    "--config",
    "-c",
    "--context",
    "--tlscacert",
    "--tlscert",
    "--tlskey",
    "-s",
    "--storage-path",
  ]);
  for (let index = 0; index < args.length; index += 1) {
    const word = args[index] ?? "";
    if (candidates.length === 0) break;
    if (word.startsWith("-")) {
      if (flagsWithValue.has(word)) index += 1;
      continue;
    }
    const found = candidates.find(
      (spec) => spec.name === word || ("aliases" in spec && spec.aliases?.includes(word)),
    );
    if (found === undefined) break;
    path = `${path} ${found.name}`;
    usage = "usage" in found ? found.usage : "COMMAND";
    candidates = "commands" in found ? found.commands : [];
  }
  return { path: root.name() === "shoal" ? path : root.name(), usage };
}

function setOutputs(command: Command, terminal: Terminal): void {
  command.configureOutput({ writeOut: (text) => void terminal.out.write(text) });
  for (const subcommand of command.commands) setOutputs(subcommand, terminal);
}

function hostOptions(values: Readonly<Record<string, unknown>>): HostOptions {
  const flags = new Flags(values);
  // In `shoal $(shoal machine config NAME)`, the shell keeps the quotes around the paths.
  const path = (name: string) => flags.text(name)?.replace(/^"(.*)"$/s, "$1") ?? null;
  const enabled = (name: string) => (flags.has(name) ? flags.isEnabled(name) : null);
  return {
    host: flags.text("host"),
    context: flags.text("context"),
    tls: enabled("tls"),
    tlsVerify: enabled("tlsverify"),
    caFile: path("tlscacert"),
    certFile: path("tlscert"),
    keyFile: path("tlskey"),
  };
}

function rootHelp(commands: readonly CommandSpec[]): string {
  return formatRootHelp([...groups, ...commands], globalFlags);
}
