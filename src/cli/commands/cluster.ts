/** `shoal machine cluster`: a whole swarm of machines in one command. */
import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { failure } from "../../lib/errors.ts";
import { decodeYaml } from "../../lib/yaml-text.ts";
import {
  type ClusterRequest,
  createCluster,
  eachMember,
  listClusters,
  removeCluster,
} from "../../machine/cluster.ts";
import { readClusterPlan, requestOf } from "../../machine/cluster-file.ts";
import { clusterStatus, mendUpgrade, upgradeCluster } from "../../machine/cluster-upgrade.ts";
import { AlreadyInState, PreCreateFailure } from "../../machine/provision.ts";
import { type Cli, say, warn } from "../cli.ts";
import { type CommandSpec, type GroupSpec, Refusal } from "../command.ts";
import type { Flags } from "../flag.ts";
import { driverName, openMachines } from "../machines.ts";
import { renderTable } from "../output/table.ts";
import { readUserFile } from "../user-file.ts";
import { confirmed, removeFlags } from "./machine.ts";
import { engineFlags, engineSettings, machineFlags, sizeFlags } from "./machine-create.ts";

const create: CommandSpec = {
  name: "create",
  usage: "[OPTIONS] NAME | -f FILE",
  summary: "Create machines and make them one swarm",
  arguments: [0, 1],
  flags: [
    machineFlags.storage,
    machineFlags.driver,
    machineFlags.keep,
    machineFlags.subnet,
    ...engineFlags,
    ...sizeFlags,
    machineFlags.package,
    { name: "file", short: "f", kind: "string", help: "Read the cluster from this file" },
    { name: "managers", short: "m", kind: "uint", help: "Number of managers", default: "3" },
    { name: "workers", short: "w", kind: "uint", help: "Number of workers", default: "2" },
    { name: "load", kind: "list", shown: "FILE", help: "Load this image archive on every machine" },
  ],
  run: async ({ cli, args, flags }) => {
    const startedAt = cli.now();
    const file = flags.text("file");
    const request = file === null ? fromFlags(cli, args, flags) : await fromFile(file, args, flags);
    const { name, managers, workers } = request;
    for (const image of request.images) {
      if (statSync(image, { throwIfNoEntry: false }) === undefined) {
        throw failure("invalid", `open ${image}: no such file or directory`);
      }
    }
    try {
      await createCluster(openMachines(cli, flags), request, {
        keepOnFailure: flags.on("keep-on-failure"),
        say: (line) => warn(cli, line),
      });
    } catch (error) {
      if (error instanceof PreCreateFailure) throw new Refusal(error.message, 3);
      throw error;
    }
    const seconds = ((cli.now() - startedAt) / 1000).toFixed(1);
    warn(cli, `Cluster ${name}: ${managers} managers and ${workers} workers in ${seconds} s.`);
    warn(cli, "To point your docker command at it, run:");
    const storage = flags.text("storage-path");
    const where = storage === null ? "" : `--storage-path ${storage} `;
    say(cli, `eval "$(shoal machine env ${where}${name}-m1)"`);
    return 0;
  },
};

function fromFlags(cli: Cli, args: readonly string[], flags: Flags): ClusterRequest {
  const [name] = args;
  if (name === undefined) throw failure("invalid", "say the cluster's NAME, or -f FILE");
  return {
    name,
    driver: driverName(cli, flags),
    managers: flags.number("managers") ?? 3,
    workers: flags.number("workers") ?? 2,
    subnet: flags.text("subnet"),
    images: flags.list("load").map((image) => resolve(image)),
    ...engineSettings(cli, flags),
  };
}

/** Paths in the file count from its folder. */
async function fromFile(
  file: string,
  args: readonly string[],
  flags: Flags,
): Promise<ClusterRequest> {
  const allowed = ["file", "storage-path", "keep-on-failure", "package"];
  const other = create.flags?.find((flag) => !allowed.includes(flag.name) && flags.has(flag.name));
  if (other !== undefined || args.length > 0) {
    const what = other === undefined ? `the name ${args[0]}` : `--${other.name}`;
    throw failure("invalid", `${what} belongs into ${file}, which describes the whole cluster`);
  }
  const text = decodeYaml(readUserFile(file), file);
  const { readLocatedYaml } = await import("../../daemon/yaml.ts");
  return requestOf(readClusterPlan(readLocatedYaml(text, file), file), dirname(resolve(file)));
}

const status: CommandSpec = {
  name: "status",
  usage: "[OPTIONS] NAME",
  summary: "Show the machines of a cluster and what its swarm says of them",
  arguments: [1, 1],
  flags: [machineFlags.storage],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    const name = args[0] ?? "";
    if (await mendUpgrade(machines, name)) {
      warn(cli, `An upgrade of cluster ${name} was interrupted: its heartbeat period is put back.`);
      warn(cli, `Go on with "shoal machine cluster upgrade ${name}".`);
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
  summary: "Give a cluster the Shoal of this box, one machine after the other",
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
    if (flags.on("quiet")) for (const { name } of clusters) say(cli, name);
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
    say(cli, `About to remove every machine of ${args.join(", ")}`);
    if (!(await confirmed(cli, flags))) return 1;
    const machines = openMachines(cli, flags);
    for (const name of args) {
      await removeCluster(machines, name, flags.on("force"));
      say(cli, `Successfully removed ${name}`);
    }
    return 0;
  },
};

function power(name: "start" | "stop", done: string): CommandSpec {
  return {
    name,
    usage: "[OPTIONS] NAME",
    summary: `${name === "start" ? "Start" : "Stop"} all machines of a cluster`,
    arguments: [1, 1],
    flags: [machineFlags.storage],
    run: async ({ cli, args, flags }) => {
      const machines = openMachines(cli, flags);
      await eachMember(machines, args[0] ?? "", async (record) => {
        try {
          await machines[name](record.name);
        } catch (error) {
          // Machines in that state already need nothing.
          if (!(error instanceof AlreadyInState)) throw error;
        }
        warn(cli, `Machine "${record.name}" was ${done}.`);
      });
      return 0;
    },
  };
}

export const clusterGroup: GroupSpec = {
  name: "cluster",
  summary: "Manage clusters of machines",
  commands: [create, ls, rm, status, upgrade, power("start", "started"), power("stop", "stopped")],
};
