/** The `shoal swarm` commands: init, join, join-token, leave, update, upgrade, ca, unlock-key and unlock. */

import {
  buildConstraintFlags,
  withBuildConstraints,
} from "../../features/builds/cli/constraint-flags.ts";
import {
  checkHttpSettings,
  httpSettingFlags,
  readHttpSettingFlags,
  updateHttpSettings,
} from "../../features/http/cli/settings-flags.ts";
import {
  confirmLogSettings,
  logRemovalFlag,
  logSettingFlags,
  withLogSettings,
} from "../../features/logs/cli/settings-flags.ts";
import {
  abortUpgradeCommand,
  readRebootWindow,
  rebootWindowFlag,
  updateRebootWindow,
  upgradeCommand,
} from "../../features/maintenance/cli/commands.ts";
import {
  meshInitFlag,
  meshUpdateFlag,
  readMeshFlag,
  waitForMesh,
  withMeshLabel,
} from "../../features/mesh/cli/switch.ts";
import { backUpToRepository } from "../../features/swarm-backups/cli/backup.ts";
import {
  backupSettingFlags,
  withBackupSettings,
} from "../../features/swarm-backups/cli/settings-flags.ts";
import { command, say } from "../../lib/advice.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import { classifyApiError } from "../../model/api-text.ts";
import type { ClusterSpecJson, InfoJson, NodeJson, SwarmJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandSpec, GroupSpec } from "../command.ts";
import { readExternalCa } from "../external-ca.ts";
import type { FlagSpec, Flags } from "../flag.ts";
import { printWarnings, type WarningsJson } from "../output/warnings.ts";
import { readSecret } from "../read-secret.ts";
import { ca } from "./swarm-ca.ts";
import { create } from "./swarm-create.ts";
import { backup, recover, restore } from "./swarm-recovery.ts";
import { tokenCommands } from "./swarm-tokens.ts";
import {
  reportUncoveredServices,
  userNamespaceFlags,
  withUserNamespaceSettings,
} from "./swarm-user-namespaces.ts";

const advertiseFlag: FlagSpec = {
  name: "advertise-addr",
  kind: "string",
  help: 'Advertised address (format: "<ip|interface>[:port]")',
};
const listenFlag: FlagSpec = {
  name: "listen-addr",
  kind: "string",
  shown: "node-addr",
  help: 'Listen address (format: "<ip|interface>[:port]") (default 0.0.0.0:2377)',
};
const dataPathFlag: FlagSpec = {
  name: "data-path-addr",
  kind: "string",
  help: 'Address or interface to use for data path traffic (format: "<ip|interface>")',
};
const availabilityFlag: FlagSpec = {
  name: "availability",
  kind: "string",
  help: 'Availability of the node ("active", "pause", "drain")',
  default: "active",
};
const specFlags: readonly FlagSpec[] = [
  {
    name: "cert-expiry",
    kind: "long-duration",
    help: "Validity period for node certificates (ns|us|ms|s|m|h)",
    default: "2160h0m0s",
  },
  {
    name: "dispatcher-heartbeat",
    kind: "duration",
    help: "Dispatcher heartbeat period (ns|us|ms|s|m|h)",
    default: "5s",
  },
  {
    name: "external-ca",
    kind: "list",
    shown: "external-ca",
    help: "Specifications of one or more certificate signing endpoints",
  },
  { name: "max-snapshots", kind: "uint", help: "Number of additional Raft snapshots to retain" },
  {
    name: "snapshot-interval",
    kind: "uint",
    help: "Number of log entries between Raft snapshots",
    default: "10000",
  },
  { name: "task-history-limit", kind: "int", help: "Task history retention limit", default: "5" },
];
const defaultListen = "0.0.0.0:2377";

const init: CommandSpec = {
  name: "init",
  usage: "[OPTIONS]",
  summary: "Initialize a swarm",
  arguments: [0, 0],
  flags: [
    advertiseFlag,
    {
      name: "autolock",
      kind: "bool",
      help: "Enable manager autolocking (requiring an unlock key to start a stopped manager)",
    },
    availabilityFlag,
    dataPathFlag,
    {
      name: "data-path-port",
      kind: "uint",
      shown: "uint32",
      help: "Port number to use for data path traffic (1024 - 49151). If no value is set or is set to 0, the default port (4789) is used.",
    },
    {
      name: "default-addr-pool",
      kind: "list",
      shown: "ipNetSlice",
      help: "default address pool in CIDR format (default [])",
    },
    {
      name: "default-addr-pool-mask-length",
      kind: "uint",
      shown: "uint32",
      help: "default address pool subnet mask length",
      default: "24",
    },
    {
      name: "force-new-cluster",
      kind: "bool",
      help: "Force create a new cluster from current state",
    },
    listenFlag,
    meshInitFlag,
    ...specFlags,
  ],
  run: async ({ cli, flags }) => {
    const engine = cli.engine();
    const hasMesh = flags.isEnabled("mesh");
    if (hasMesh && flags.isEnabled("force-new-cluster")) {
      throw failure(
        "invalid",
        say`--force-new-cluster keeps the swarm's settings; omit --mesh, and run ${command("swarm update", null, { flags: ["--mesh", "on"] })} afterwards`,
      );
    }
    const spec: ClusterSpecJson = {
      Labels: hasMesh ? withMeshLabel({}, true) : null,
      Orchestration: {},
      Raft: { ElectionTick: 0, HeartbeatTick: 0 },
      Dispatcher: {},
      CAConfig: {},
      TaskDefaults: {},
      EncryptionConfig: { AutoLockManagers: flags.isEnabled("autolock") },
    };
    await applySpecFlags(spec, flags);
    const request = {
      body: {
        ListenAddr: flags.text("listen-addr") ?? defaultListen,
        AdvertiseAddr: flags.text("advertise-addr") ?? "",
        DataPathAddr: flags.text("data-path-addr") ?? "",
        DataPathPort: flags.number("data-path-port") ?? 0,
        ForceNewCluster: flags.isEnabled("force-new-cluster"),
        Spec: spec,
        AutoLockManagers: flags.isEnabled("autolock"),
        Availability: parseAvailability(flags),
        DefaultAddrPool: flags.list("default-addr-pool").flatMap((pools) => pools.split(",")),
        SubnetSize: flags.number("default-addr-pool-mask-length") ?? 24,
      },
    };
    const nodeId = await engine
      .json<string>("POST", "/swarm/init", request)
      .catch(rethrowWithAddressHint);
    printLine(cli, `Swarm initialized: current node (${nodeId}) is now a manager.\n`);
    await printJoinCommand(cli, nodeId, "worker");
    printLine(
      cli,
      "To add a manager to this swarm, run 'docker swarm join-token manager' and follow the instructions.",
    );
    if (flags.isEnabled("autolock")) await printUnlockKey(cli);
    if (hasMesh) await waitForMesh(cli, true);
    return 0;
  },
};

/**
 * Adds a hint about --advertise-addr if the daemon could not choose an address, as the Docker CLI
 * does.
 */
function rethrowWithAddressHint(error: unknown): never {
  if (classifyApiError(error) !== "no-advertise-address") throw error;
  throw failure("invalid", `${errorMessage(error)} - specify one with --advertise-addr`, error);
}

const join: CommandSpec = {
  name: "join",
  usage: "[OPTIONS] HOST:PORT",
  summary: "Join a swarm as a node and/or manager",
  arguments: [1, 1],
  flags: [
    advertiseFlag,
    availabilityFlag,
    dataPathFlag,
    listenFlag,
    { name: "token", kind: "string", help: "Token for entry into the swarm" },
  ],
  run: async ({ cli, args, flags }) => {
    const engine = cli.engine();
    await engine.json("POST", "/swarm/join", {
      body: {
        ListenAddr: flags.text("listen-addr") ?? defaultListen,
        AdvertiseAddr: flags.text("advertise-addr") ?? "",
        DataPathAddr: flags.text("data-path-addr") ?? "",
        RemoteAddrs: [args[0] ?? ""],
        JoinToken: flags.text("token") ?? "",
        Availability: parseAvailability(flags),
      },
    });
    const info = await engine.json<InfoJson>("GET", "/info");
    const role = info.Swarm?.ControlAvailable === true ? "manager" : "worker";
    printLine(cli, `This node joined a swarm as a ${role}.`);
    return 0;
  },
};

const joinToken: CommandSpec = {
  name: "join-token",
  usage: "[OPTIONS] (worker|manager)",
  summary: "Manage join tokens",
  arguments: [1, 1],
  flags: [
    { name: "quiet", short: "q", kind: "bool", help: "Only display token" },
    { name: "rotate", kind: "bool", help: "Rotate join token" },
  ],
  below: tokenCommands,
  run: async ({ cli, args, flags }) => {
    const role = args[0] ?? "";
    if (role !== "worker" && role !== "manager") throw failure("invalid", `unknown role ${role}`);
    const engine = cli.engine();
    if (flags.isEnabled("rotate")) {
      const swarm = await engine.json<SwarmJson>("GET", "/swarm");
      await postSpec(cli, swarm, swarm.Spec, {
        worker: role === "worker",
        manager: role === "manager",
      });
      if (!flags.isEnabled("quiet")) printLine(cli, `Successfully rotated ${role} join token.\n`);
    }
    if (flags.isEnabled("quiet")) {
      printLine(cli, tokenForRole(await engine.json<SwarmJson>("GET", "/swarm"), role));
      return 0;
    }
    const info = await engine.json<InfoJson>("GET", "/info");
    await printJoinCommand(cli, info.Swarm?.NodeID ?? "", role);
    return 0;
  },
};

const leave: CommandSpec = {
  name: "leave",
  usage: "[OPTIONS]",
  summary: "Leave the swarm",
  arguments: [0, 0],
  flags: [
    {
      name: "force",
      short: "f",
      kind: "bool",
      help: "Force this node to leave the swarm, ignoring warnings",
    },
  ],
  run: async ({ cli, flags }) => {
    const query = { force: flags.isEnabled("force") ? "1" : null };
    printWarnings(cli, await cli.engine().json<WarningsJson>("POST", "/swarm/leave", { query }));
    printLine(cli, "Node left the swarm.");
    return 0;
  },
};

const updateFlags: readonly FlagSpec[] = [
  { name: "autolock", kind: "bool", help: "Change manager autolocking setting (true|false)" },
  ...specFlags,
  {
    name: "data-wait",
    kind: "long-duration",
    help: "How long a task waits for an unresponsive node that holds its volumes",
    default: "5m0s",
  },
  {
    name: "alert-calm",
    kind: "long-duration",
    help: "Time without trouble after which an alert ends",
    default: "5m0s",
  },
  {
    name: "alert-delay",
    kind: "long-duration",
    help: "Limit on each wait before an alert is sent; 15m restores the rules' own times",
  },
  {
    name: "node-grace",
    kind: "long-duration",
    help: "Grace period in which an unresponsive node can return and keep its containers",
    default: "1m0s",
  },
  ...logSettingFlags,
  ...backupSettingFlags,
  ...buildConstraintFlags,
  ...userNamespaceFlags,
  meshUpdateFlag,
];

const update: CommandSpec = {
  name: "update",
  usage: "[OPTIONS]",
  summary: "Update the swarm",
  arguments: [0, 0],
  flags: [...updateFlags, ...httpSettingFlags, rebootWindowFlag, logRemovalFlag],
  run: async ({ cli, flags }) => {
    const http = readHttpSettingFlags(flags);
    const mesh = readMeshFlag(flags);
    const window = await readRebootWindow(flags);
    const hasSpecChange =
      (http ?? window) === null || updateFlags.some(({ name }) => flags.has(name));
    // The HTTP settings are a second request, and a mistake in them must not leave half a change.
    if (http !== null && (hasSpecChange || window !== null)) await checkHttpSettings(cli, http);
    await confirmLogSettings(cli, flags);
    if (window !== null) await updateRebootWindow(cli, window);
    const isNewlyLocked = hasSpecChange && (await updateSpec(cli, flags));
    try {
      if (http !== null) await updateHttpSettings(cli, http);
      if (mesh !== null) await waitForMesh(cli, mesh);
      printLine(cli, "Swarm updated.");
      await reportUncoveredServices(cli, flags);
      // A mistake in the secret shows now, and not in an alert.
      if (flags.text("backup")) await backUpToRepository(cli);
    } finally {
      if (isNewlyLocked) await printUnlockKey(cli);
    }
    return 0;
  },
};

/** Returns true if the update has turned autolock on. */
async function updateSpec(cli: Cli, flags: Flags): Promise<boolean> {
  const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
  const spec = structuredClone(swarm.Spec);
  await applySpecFlags(spec, flags, swarm.TLSInfo?.TrustRoot);
  for (const name of ["data-wait", "node-grace", "alert-calm", "alert-delay"]) {
    const ns = flags.durationNs(name);
    const label = `shoal.${name.replace("alert-", "alert.")}`;
    if (ns !== null) spec.Labels = { ...spec.Labels, [label]: formatGoDuration(ns) };
  }
  spec.Labels = withBackupSettings(withLogSettings(spec.Labels ?? {}, flags), flags);
  spec.Labels = withUserNamespaceSettings(withBuildConstraints(spec.Labels, flags), flags);
  const mesh = readMeshFlag(flags);
  if (mesh !== null) spec.Labels = withMeshLabel(spec.Labels, mesh);
  if (flags.has("autolock"))
    spec.EncryptionConfig = { AutoLockManagers: flags.isEnabled("autolock") };
  await postSpec(cli, swarm, spec, { worker: false, manager: false });
  return flags.isEnabled("autolock") && !swarm.Spec.EncryptionConfig.AutoLockManagers;
}

const unlockKey: CommandSpec = {
  name: "unlock-key",
  usage: "[OPTIONS]",
  summary: "Manage the unlock key",
  arguments: [0, 0],
  flags: [
    { name: "quiet", short: "q", kind: "bool", help: "Only display token" },
    { name: "rotate", kind: "bool", help: "Rotate unlock key" },
  ],
  run: async ({ cli, flags }) => {
    if (flags.isEnabled("rotate")) {
      const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
      if (!swarm.Spec.EncryptionConfig.AutoLockManagers) {
        throw failure("invalid", "cannot rotate because autolock is not turned on");
      }
      await postSpec(cli, swarm, swarm.Spec, { worker: false, manager: false, unlockKey: true });
      if (!flags.isEnabled("quiet")) printLine(cli, "Successfully rotated manager unlock key.\n");
    }
    const { UnlockKey } = await cli.engine().json<{ UnlockKey: string }>("GET", "/swarm/unlockkey");
    if (UnlockKey === "") throw failure("not-found", "no unlock key is set");
    if (flags.isEnabled("quiet")) printLine(cli, UnlockKey);
    else cli.out.write(unlockText(UnlockKey));
    return 0;
  },
};

const unlock: CommandSpec = {
  name: "unlock",
  usage: "",
  summary: "Unlock swarm",
  arguments: [0, 0],
  flags: [],
  run: async ({ cli }) => {
    const { Swarm } = await cli.engine().json<InfoJson>("GET", "/info");
    const state = Swarm?.LocalNodeState ?? "inactive";
    if (state === "inactive") throw failure("invalid", "Error: This node is not part of a swarm");
    if (state !== "locked") throw failure("invalid", "Error: swarm is not locked");
    const key = await readSecret(cli, "Enter unlock key: ");
    await cli.engine().json("POST", "/swarm/unlock", { body: { UnlockKey: key } });
    return 0;
  },
};

export const swarmCommands: GroupSpec["commands"] = [
  backup,
  ca,
  create,
  init,
  join,
  joinToken,
  leave,
  recover,
  restore,
  unlock,
  unlockKey,
  update,
  upgradeCommand,
  abortUpgradeCommand,
];

function parseAvailability(flags: Flags): string {
  const text = flags.text("availability") ?? "";
  if (text !== "" && !["active", "pause", "drain"].includes(text)) {
    throw failure(
      "invalid",
      `invalid availability ${JSON.stringify(text)}, only active, pause and drain are supported`,
    );
  }
  return text;
}

/** Applies the flags to the cluster spec. */
async function applySpecFlags(spec: ClusterSpecJson, flags: Flags, rootPem = ""): Promise<void> {
  if (flags.has("external-ca")) {
    const ExternalCAs = await Promise.all(
      flags.list("external-ca").map((text) => readExternalCa(text, rootPem)),
    );
    spec.CAConfig = { ...spec.CAConfig, ExternalCAs };
  }
  const history = flags.number("task-history-limit");
  if (history !== null)
    spec.Orchestration = { ...spec.Orchestration, TaskHistoryRetentionLimit: history };
  const heartbeat = flags.durationNs("dispatcher-heartbeat");
  if (heartbeat !== null) spec.Dispatcher = { ...spec.Dispatcher, HeartbeatPeriod: heartbeat };
  const expiry = flags.durationNs("cert-expiry");
  if (expiry !== null) spec.CAConfig = { ...spec.CAConfig, NodeCertExpiry: expiry };
  const interval = flags.number("snapshot-interval");
  if (interval !== null) spec.Raft = { ...spec.Raft, SnapshotInterval: interval };
  const snapshots = flags.number("max-snapshots");
  if (snapshots !== null) spec.Raft = { ...spec.Raft, KeepOldSnapshots: snapshots };
}

async function postSpec(
  cli: Cli,
  swarm: SwarmJson,
  spec: ClusterSpecJson,
  rotate: { readonly worker: boolean; readonly manager: boolean; readonly unlockKey?: boolean },
): Promise<void> {
  await cli.engine().json("POST", "/swarm/update", {
    query: {
      version: String(swarm.Version.Index),
      rotateWorkerToken: String(rotate.worker),
      rotateManagerToken: String(rotate.manager),
      rotateManagerUnlockKey: String(rotate.unlockKey ?? false),
    },
    body: spec,
  });
}

async function printJoinCommand(
  cli: Cli,
  nodeId: string,
  role: "worker" | "manager",
): Promise<void> {
  const node = await cli.engine().json<NodeJson>("GET", `/nodes/${nodeId}`);
  const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
  if (!node.ManagerStatus) return;
  printLine(cli, `To add a ${role} to this swarm, run the following command:\n`);
  printLine(
    cli,
    `    docker swarm join --token ${tokenForRole(swarm, role)} ${node.ManagerStatus.Addr ?? ""}\n`,
  );
}
function tokenForRole(swarm: SwarmJson, role: "worker" | "manager"): string {
  return role === "worker" ? swarm.JoinTokens.Worker : swarm.JoinTokens.Manager;
}

async function printUnlockKey(cli: Cli): Promise<void> {
  const { UnlockKey } = await cli.engine().json<{ UnlockKey: string }>("GET", "/swarm/unlockkey");
  cli.out.write(unlockText(UnlockKey));
}
function unlockText(key: string): string {
  return `To unlock a swarm manager after it restarts, run the \`docker swarm unlock\`\ncommand and provide the following key:\n\n    ${key}\n\nPlease remember to store this key in a password manager, since without it you\nwill not be able to restart the manager.\n`;
}
