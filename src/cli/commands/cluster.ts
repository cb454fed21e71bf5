/** `shoal machine cluster` creates and manages a whole swarm of machines. */
import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import { decodeYaml } from "../../lib/yaml-text.ts";
import { parseBehindList } from "../../tools/machine/behind.ts";
import {
  type ClusterRequest,
  createCluster,
  forEachMember,
  listClusters,
  removeCluster,
} from "../../tools/machine/cluster.ts";
import { readClusterPlan, toClusterRequest } from "../../tools/machine/cluster-file.ts";
import {
  cleanUpUpgrade,
  clusterStatus,
  upgradeCluster,
} from "../../tools/machine/cluster-upgrade.ts";
import { AlreadyInState, PreCreateFailure } from "../../tools/machine/provision.ts";
import { type Cli, printLine, warn } from "../cli.ts";
import { CommandError, type CommandSpec, type GroupSpec } from "../command.ts";
import { confirmAction } from "../confirm.ts";
import type { Flags } from "../flag.ts";
import { driverName, openMachines } from "../machines.ts";
import { renderTable } from "../output/table.ts";
import { readUserFile } from "../user-file.ts";
import { removeFlags } from "./machine.ts";
import { engineFlags, engineSettings, machineFlags, sizeFlags } from "./machine-create.ts";

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] NAME | -f FILE",
  summary: "Create machines and join them into a swarm",
  arguments: [0, 1],
  flags: [
    machineFlags.storage,
    machineFlags.driver,
    machineFlags.keep,
    machineFlags.subnet,
    ...engineFlags,
    ...sizeFlags,
    machineFlags.package,
    {
      name: "file",
      short: "f",
      kind: "string",
      help: "Read the cluster definition from this file",
    },
    { name: "managers", short: "m", kind: "uint", help: "Number of managers", default: "3" },
    { name: "workers", short: "w", kind: "uint", help: "Number of workers", default: "2" },
    {
      name: "behind",
      kind: "string",
      shown: "KIND[,KIND...]",
      help: "Put all workers, or each worker, behind nat, random-nat, ipv6-only or none",
    },
    { name: "mesh", kind: "bool", help: "Initialize the swarm with the mesh" },
    { name: "load", kind: "list", shown: "FILE", help: "Load this image archive on every machine" },
  ],
  run: async ({ cli, args, flags }) => {
    const startedAt = cli.now();
    const file = flags.text("file");
    const request =
      file === null ? requestFromFlags(cli, args, flags) : await requestFromFile(file, args, flags);
    const { name, managers, workers } = request;
    for (const image of request.images) {
      if (statSync(image, { throwIfNoEntry: false }) === undefined) {
        throw failure("invalid", `open ${image}: no such file or directory`);
      }
    }
    try {
      await createCluster(openMachines(cli, flags), request, {
        keepOnFailure: flags.isEnabled("keep-on-failure"),
        say: (line) => warn(cli, line),
      });
    } catch (error) {
      if (error instanceof PreCreateFailure) throw new CommandError(error.message, 3);
      throw error;
    }
    const seconds = ((cli.now() - startedAt) / 1000).toFixed(1);
    warn(cli, `Cluster ${name}: ${managers} managers and ${workers} workers in ${seconds} s.`);
    warn(cli, "To connect the Docker CLI to the cluster, run:");
    const storage = flags.text("storage-path");
    const storageOption = storage === null ? "" : `--storage-path ${storage} `;
    printLine(cli, `eval "$(shoal machine env ${storageOption}${name}-m1)"`);
    return 0;
  },
};

function requestFromFlags(cli: Cli, args: readonly string[], flags: Flags): ClusterRequest {
  const [name] = args;
  if (name === undefined) throw failure("invalid", "specify a cluster NAME or -f FILE");
  const workers = flags.number("workers") ?? 2;
  return {
    name,
    driver: driverName(cli, flags),
    managers: flags.number("managers") ?? 3,
    workers,
    workersBehind: parseBehindList(flags.text("behind")?.split(",") ?? [], workers),
    mesh: flags.isEnabled("mesh"),
    subnet: flags.text("subnet"),
    images: flags.list("load").map((image) => resolve(image)),
    ...engineSettings(cli, flags),
  };
}

/** Reads a cluster file. Paths in the file are relative to its directory. */
async function requestFromFile(
  file: string,
  args: readonly string[],
  flags: Flags,
): Promise<ClusterRequest> {
  const allowed = ["file", "storage-path", "keep-on-failure", "package"];
  const conflictingFlag = create.flags?.find(
    (flag) => !allowed.includes(flag.name) && flags.has(flag.name),
  );
  if (conflictingFlag !== undefined || args.length > 0) {
    const argument =
      conflictingFlag === undefined ? `the name ${args[0]}` : `--${conflictingFlag.name}`;
    throw failure(
      "invalid",
      `${argument} must be set in ${file}, which describes the whole cluster`,
    );
  }
  const text = decodeYaml(readUserFile(file), file);
  const { readLocatedYaml } = await import("../../features/stacks/files/adapters/located-yaml.ts");
  return toClusterRequest(
    readClusterPlan(readLocatedYaml(text, file), file),
    dirname(resolve(file)),
  );
}

const status: CommandSpec = {
  name: "status",
  usage: "[OPTIONS] NAME",
  summary: "Show the machines of a cluster and their status in the swarm",
  arguments: [1, 1],
  flags: [machineFlags.storage],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    const name = args[0] ?? "";
    if (await cleanUpUpgrade(machines, name)) {
      warn(
        cli,
        `An upgrade of cluster ${name} was interrupted. Its heartbeat period has been restored.`,
      );
      warn(cli, `To resume, run "shoal machine cluster upgrade ${name}".`);
    }
    const members = await clusterStatus(machines, name);
    cli.out.write(
      renderTable(
        ["MACHINE", "ROLE", "STATE", "NODE", "MANAGER", "VERSION"],
        members.map(({ name, role, state, node }) => [
          name,
          role,
          state,
          node?.state ?? "-",
          node?.manager ?? "-",
          node?.version ?? "-",
        ]),
      ),
    );
    return 0;
  },
};

const upgrade: CommandSpec = {
  name: "upgrade",
  usage: "[OPTIONS] NAME",
  summary: "Upgrade a cluster to this host's Shoal version, one machine at a time",
  arguments: [1, 1],
  flags: [machineFlags.storage, machineFlags.package],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    await upgradeCluster(machines, args[0] ?? "", (line) => warn(cli, line));
    return 0;
  },
};

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List clusters",
  arguments: [0, 0],
  flags: [
    machineFlags.storage,
    { name: "quiet", short: "q", kind: "bool", help: "Only display names" },
  ],
  run: async ({ cli, flags }) => {
    const clusters = await listClusters(openMachines(cli, flags));
    if (flags.isEnabled("quiet")) for (const { name } of clusters) printLine(cli, name);
    else {
      cli.out.write(
        renderTable(
          ["NAME", "MANAGERS", "WORKERS", "RUNNING"],
          clusters.map(({ name, managers, workers, running }) => [
            name,
            String(managers.length),
            String(workers.length),
            `${running}/${managers.length + workers.length}`,
          ]),
        ),
      );
    }
    return 0;
  },
};

const rm: CommandSpec = {
  name: "rm",
  aliases: ["remove"],
  usage: "[OPTIONS] NAME [NAME...]",
  summary: "Remove all machines of a cluster",
  arguments: [1, null],
  flags: [machineFlags.storage, ...removeFlags],
  run: async ({ cli, args, flags }) => {
    printLine(cli, `About to remove every machine of ${args.join(", ")}`);
    if (!(await confirmAction(cli, flags))) return 1;
    const machines = openMachines(cli, flags);
    for (const name of args) {
      await removeCluster(machines, name, flags.isEnabled("force"));
      printLine(cli, `Successfully removed ${name}`);
    }
    return 0;
  },
};

function powerCommand(name: "start" | "stop", pastTense: string): CommandSpec {
  return {
    name,
    usage: "[OPTIONS] NAME",
    summary: `${name === "start" ? "Start" : "Stop"} all machines of a cluster`,
    arguments: [1, 1],
    flags: [machineFlags.storage],
    run: async ({ cli, args, flags }) => {
      const machines = openMachines(cli, flags);
      await forEachMember(machines, args[0] ?? "", async (record) => {
        try {
          await machines[name](record.name);
        } catch (error) {
          // A machine that is already in the target state is not an error.
          if (!(error instanceof AlreadyInState)) throw error;
        }
        warn(cli, `Machine "${record.name}" was ${pastTense}.`);
      });
      return 0;
    },
  };
}

export const clusterGroup: GroupSpec = {
  name: "cluster",
  summary: "Manage clusters of machines",
  commands: [
    create,
    ls,
    rm,
    status,
    upgrade,
    powerCommand("start", "started"),
    powerCommand("stop", "stopped"),
  ],
};
