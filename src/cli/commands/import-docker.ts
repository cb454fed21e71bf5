/** `shoal import docker` takes over the services and containers of a running Docker installation. */

import { access as checkAccess, utimes } from "node:fs/promises";
import { resolve } from "node:path";
import { text as readText } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { withLock } from "../../io/host/lock.ts";
import { command, say } from "../../lib/advice.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { importClusterPort, importDataPathPort } from "../../model/defaults.ts";
import { type Journal, journalPath, readJournal } from "../../tools/docker-import/journal.ts";
import { copyTimeoutMs, defaultWaitMs } from "../../tools/docker-import/limits.ts";
import { adviseOnLostNode } from "../../tools/docker-import/lost-nodes.ts";
import { serveAgent } from "../../tools/docker-import/node/agent.ts";
import { saveImage } from "../../tools/docker-import/node/operations.ts";
import type { GroupPlan, Plan } from "../../tools/docker-import/plan/types.ts";
import { findLogDriverError } from "../../tools/docker-import/plan/validate.ts";
import { removeSecretReader } from "../../tools/docker-import/prepare/secret-reader.ts";
import { Session, type Settings } from "../../tools/docker-import/session.ts";
import * as steps from "../../tools/docker-import/steps.ts";
import { getLockName, watch, withWatchdog } from "../../tools/docker-import/watchdog.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandContext, CommandSpec, GroupSpec } from "../command.ts";
import type { FlagSpec, Flags } from "../flag.ts";

const defaults = {
  stateDirectory: "/var/lib/shoal-import",
  ssh: "ssh -o BatchMode=yes -o ConnectTimeout=10 -o ServerAliveInterval=15",
  dockerSocket: "/var/run/docker.sock",
  shoalSocket: "/run/shoal/shoal.sock",
};
/** The time that a command waits for another one, which may just have been killed. */
const lockWaitMs = 3_000;

const accessFlags: readonly FlagSpec[] = [
  {
    name: "docker-socket",
    kind: "string",
    help: "Path of dockerd's socket on every node",
    default: defaults.dockerSocket,
  },
  {
    name: "node",
    kind: "map",
    help: "SSH destination of a node, as NAME=USER@HOST (default root at its address)",
  },
  {
    name: "shoal-socket",
    kind: "string",
    help: "Path of shoald's socket on every node",
    default: defaults.shoalSocket,
  },
  { name: "ssh", kind: "string", help: "Command that connects to the other nodes", default: "ssh" },
  { name: "sudo", kind: "bool", help: "Become root with sudo on the other nodes" },
  {
    name: "state-dir",
    kind: "string",
    help: "Directory of the import's journal",
    default: defaults.stateDirectory,
  },
];
const choiceFlags: readonly FlagSpec[] = [
  {
    name: "exclude",
    kind: "list",
    help: "Service, container, network, config or secret that is not imported ('' for none)",
  },
  {
    name: "ignore-anonymous-volumes",
    kind: "bool",
    help: "Start tasks without the data in their anonymous volumes",
  },
  { name: "job", kind: "list", help: "Job to import; it runs again" },
  { name: "log-driver", kind: "string", help: "Log driver that replaces unsupported ones" },
  { name: "secret", kind: "map", help: "Read the value of a secret from a file, as NAME=FILE" },
];
const timeoutFlag: FlagSpec = {
  name: "timeout",
  kind: "duration",
  help: "Time to wait for nodes and containers",
  default: "2m",
};
const allFlag: FlagSpec = { name: "all", short: "a", kind: "bool", help: "Select all groups" };

const check: CommandSpec = {
  name: "check",
  usage: "[OPTIONS]",
  summary: "List the groups and the obstacles, without changing anything",
  arguments: [0, 0],
  flags: sortFlags(choiceFlags),
  run: (context) =>
    runSession(context, async (session) => printPlan(context.cli, await steps.check(session))),
};

const prepare: CommandSpec = {
  name: "prepare",
  usage: "[OPTIONS]",
  summary: "Form a Shoal swarm next to Docker's, and copy images, networks, configs and secrets",
  arguments: [0, 0],
  flags: sortFlags([
    ...choiceFlags,
    timeoutFlag,
    {
      name: "listen-addr",
      kind: "string",
      help: "Cluster port of Shoal's swarm, as :PORT",
      default: `:${importClusterPort}`,
    },
    {
      name: "data-path-port",
      kind: "uint",
      help: "UDP port of Shoal's overlay networks",
      default: String(importDataPathPort),
    },
  ]),
  run: (context) =>
    runExclusively(context, async (session) => {
      const { flags, cli } = context;
      const ports = { cluster: parseListenPort(flags), dataPath: flags.number("data-path-port") };
      return printPlan(cli, await steps.prepare(session, ports));
    }),
};

const switchCommand: CommandSpec = {
  name: "switch",
  usage: "[OPTIONS] GROUP [GROUP...]",
  summary: "Stop a group in Docker and start it in Shoal",
  arguments: [0, null],
  flags: sortFlags([...choiceFlags, timeoutFlag, allFlag]),
  run: (context) =>
    runWatched(context, async (session) => {
      await steps.switchGroups(session, readGroupNames(context));
      return 0;
    }),
};

const back: CommandSpec = {
  name: "back",
  usage: "[OPTIONS] GROUP [GROUP...]",
  summary: "Stop a group in Shoal and start it in Docker again",
  arguments: [0, null],
  flags: sortFlags([
    timeoutFlag,
    allFlag,
    {
      name: "force",
      short: "f",
      kind: "bool",
      help: "Go back even if the group was changed, has lost a node, or does not run in Docker",
    },
  ]),
  run: (context) =>
    runWatched(context, async (session) => {
      await steps.goBack(session, readGroupNames(context), context.flags.isEnabled("force"));
      return 0;
    }),
};

const finish: CommandSpec = {
  name: "finish",
  usage: "[OPTIONS]",
  summary: "Move the volumes to Shoal and dissolve Docker's swarm; this cannot be undone",
  arguments: [0, 0],
  flags: sortFlags([
    ...choiceFlags.filter(({ name }) => /^(exclude|secret)$/.test(name)),
    timeoutFlag,
  ]),
  run: (context) =>
    runWatched(context, async (session) => {
      await steps.finish(session);
      return 0;
    }),
};

const agent: CommandSpec = {
  name: "agent",
  usage: "[SOCKET IMAGE]",
  summary: "Serve an import that runs on another node (started through SSH)",
  arguments: [0, 2],
  async run({ cli, args: [socket, image = ""] }) {
    if (socket === undefined) await serveAgent(cli.input(), cli.raw.out);
    else await pipeline(await saveImage(socket, image, copyTimeoutMs), cli.raw.out, { end: false });
    return 0;
  },
};

const watchdog: CommandSpec = {
  name: "watchdog",
  usage: "[OPTIONS]",
  summary: "Start the groups that a killed command has left stopped (started by that command)",
  arguments: [0, 0],
  flags: [...accessFlags.filter(({ name }) => name === "state-dir"), timeoutFlag],
  async run(context) {
    const wasKilled = (await readText(context.cli.input())) === "";
    const settings = await readSettings(
      context,
      await readJournal(getStateDirectory(context.flags)),
    );
    const print = (line: string) =>
      settings.print(`${new Date(context.cli.now()).toISOString()} ${line}`);
    await watch({ ...settings, print }, wasKilled);
    return 0;
  },
};

export const importDockerGroup: GroupSpec = {
  name: "docker",
  summary: "Take over the services, containers and volumes of Docker",
  commands: [check, prepare, switchCommand, back, finish, agent, watchdog],
};

function sortFlags(flags: readonly FlagSpec[]): readonly FlagSpec[] {
  return [...accessFlags, ...flags].sort((a, b) => a.name.localeCompare(b.name));
}

type Step = (session: Session) => Promise<number>;

function getStateDirectory(flags: Flags): string {
  return resolve(flags.text("state-dir") ?? defaults.stateDirectory);
}

/** Runs a step that stops groups. */
function runWatched(context: CommandContext, step: Step): Promise<number> {
  return runExclusively(context, (session) => {
    if (session.journal.stage === "new") return step(session);
    const { stateDirectory, waitMs } = session.settings;
    const shoal = [process.execPath, ...process.execArgv, process.argv[1] ?? ""];
    const options = [`--state-dir=${stateDirectory}`, `--timeout=${waitMs}ms`];
    const argv = [...shoal, "import", "docker", watchdog.name, ...options];
    return withWatchdog(session, argv, () => step(session));
  });
}

function runExclusively(context: CommandContext, step: Step): Promise<number> {
  const directory = getStateDirectory(context.flags);
  const lock = getLockName(directory);
  const interruptible: Step = async (session) => {
    // This holds back the watchdog of an earlier command.
    if (session.journal.stage !== "new")
      await utimes(journalPath(directory), new Date(), new Date());
    // The process exits shortly after Ctrl-C. If this fails, the next command removes the reader.
    context.cli.signal.addEventListener("abort", () =>
      removeSecretReader(session).catch(() => null),
    );
    return await step(session);
  };
  return withLock(lock, () => runSession(context, interruptible), lockWaitMs);
}

async function runSession(context: CommandContext, step: Step): Promise<number> {
  const journal = await readJournal(getStateDirectory(context.flags));
  const session = new Session(await readSettings(context, journal), journal);
  const remembered = listRememberedOptions(context.flags, session.settings);
  if (remembered.length > 0)
    session.print(`Using options of an earlier command: ${remembered.join(" ")}`);
  try {
    return await step(session);
  } catch (error) {
    const advice = adviseOnLostNode(session, error);
    throw advice === null
      ? error
      : failure("unavailable", `${errorMessage(error)}\n${advice}`, error);
  } finally {
    session.close();
  }
}

/** Returns the options that change what is imported, and that this command has from the journal. */
function listRememberedOptions(flags: Flags, { choices }: Settings): readonly string[] {
  const options = {
    exclude: choices.exclude,
    job: choices.jobs,
    "log-driver": choices.logDriver === null ? [] : [choices.logDriver],
    "ignore-anonymous-volumes": choices.ignoresAnonymousVolumes ? [""] : [],
  };
  return Object.entries(options).flatMap(([name, values]) =>
    flags.has(name) ? [] : values.map((value) => `--${name} ${value}`.trim()),
  );
}

/** Combines the flags with those of earlier commands, which the journal has recorded. */
async function readSettings({ cli, flags }: CommandContext, journal: Journal): Promise<Settings> {
  const { access, choices } = journal;
  const readList = (name: string, saved: readonly string[] = []) =>
    flags.has(name) ? flags.list(name).filter((value) => value !== "") : saved;
  const logDriver = (flags.text("log-driver") ?? choices?.logDriver) || null;
  const logError = logDriver === null ? null : findLogDriverError(logDriver, {});
  if (logError !== null) throw failure("invalid", `invalid --log-driver: ${logError}`);
  const secretFiles = readMap(flags, "secret");
  for (const [name, file] of Object.entries(secretFiles)) {
    await checkAccess(file).catch((error) => {
      throw failure("invalid", `invalid --secret ${name}: ${errorMessage(error)}`);
    });
  }
  return {
    stateDirectory: getStateDirectory(flags),
    access: {
      ssh: flags.text("ssh") ?? access?.ssh ?? defaults.ssh,
      destinations: { ...access?.destinations, ...readMap(flags, "node") },
      usesSudo: flags.has("sudo") ? flags.isEnabled("sudo") : access?.usesSudo === true,
      dockerSocket: flags.text("docker-socket") ?? access?.dockerSocket ?? defaults.dockerSocket,
      shoalSocket: readShoalSocket(cli, flags) ?? access?.shoalSocket ?? defaults.shoalSocket,
    },
    choices: {
      exclude: readList("exclude", choices?.exclude),
      jobs: readList("job", choices?.jobs),
      logDriver,
      ignoresAnonymousVolumes: flags.has("ignore-anonymous-volumes")
        ? flags.isEnabled("ignore-anonymous-volumes")
        : choices?.ignoresAnonymousVolumes === true,
    },
    secretFiles,
    waitMs: (flags.durationNs("timeout") ?? defaultWaitMs * nsPerMs) / nsPerMs,
    print: (line) => printLine(cli, line),
  };
}

function readShoalSocket(cli: Cli, flags: Flags): string | null {
  const reason = "the import runs on a node and uses two daemons";
  const context = cli.selectedContext?.() ?? null;
  if (context !== null) {
    throw failure(
      "invalid",
      `the context ${JSON.stringify(context)} cannot be used, because ${reason}; run \`shoal --context default import docker\` on a manager`,
    );
  }
  if (cli.hasHostFlag?.() !== true) return flags.text("shoal-socket");
  throw failure(
    "invalid",
    `--host cannot be used, because ${reason}; use --docker-socket and --shoal-socket`,
  );
}

function readMap(flags: Flags, name: string): Record<string, string> {
  return Object.fromEntries(flags.list(name).map((entry) => entry.split(/=(.*)/s).slice(0, 2)));
}

function parseListenPort(flags: Flags): number | null {
  const text = flags.text("listen-addr");
  if (text === null) return null;
  const port = Number(/^(?:0\.0\.0\.0)?:(\d+)$/.exec(text)?.[1]);
  if (port >= 1 && port <= 65535) return port;
  throw failure("invalid", `invalid --listen-addr ${text}: it applies to every node, so use :PORT`);
}

function readGroupNames({ args, flags }: CommandContext): readonly string[] | null {
  if (flags.isEnabled("all") === (args.length === 0)) return args.length === 0 ? null : args;
  throw failure(
    "invalid",
    say`specify either groups or --all; ${command("import docker check")} lists the groups`,
  );
}

/** Prints the groups and findings. Returns exit code 1 if there is an obstacle. */
function printPlan(cli: Cli, plan: Plan): number {
  const printAll = (label: string, lines: readonly string[]): void => {
    for (const line of lines) printLine(cli, `  ${label.padEnd(11)} ${line}`);
  };
  const printGroup = ({ name, services, containers, volumes }: GroupPlan, state: string): void => {
    printLine(cli, `Group ${name} (${state})`);
    printAll(
      "Service:",
      services.map((service) => service.name),
    );
    printAll(
      "Container:",
      containers.map((container) => `${container.name} on ${container.node}`),
    );
    printAll(
      "Volume:",
      volumes.map((volume) => `${volume.name} on ${volume.node}`),
    );
  };
  for (const status of plan.begunGroups) {
    printGroup(status.plan, status.state);
    printAll("Note:", status.notes);
    printAll("Obstacle:", status.obstacles);
  }
  for (const group of plan.groups) {
    printGroup(group, "in Docker");
    printAll("Note:", group.notes);
    printAll("Obstacle:", group.obstacles);
  }
  const inGroups = [...plan.begunGroups, ...plan.groups].flatMap(({ obstacles }) => obstacles);
  const general = [
    ...plan.obstacles,
    ...plan.finishObstacles.filter((text) => !inGroups.includes(text)),
  ];
  if (general.length + plan.notes.length > 0) printLine(cli, "General");
  printAll("Note:", plan.notes);
  printAll("Obstacle:", general);
  const count = new Set([...general, ...inGroups]).size;
  printLine(
    cli,
    `\nFound ${count === 0 ? "no" : count} ${count === 1 ? "obstacle" : "obstacles"}.`,
  );
  return count === 0 ? 0 : 1;
}
