/** Finds the obstacles that concern a node as a whole. */
import type { HostInventory, Inventory } from "../inventory.ts";
import { createReporter, type PlanInput, type Reporter } from "./convert.ts";
import { checkDaemonSettings } from "./daemon-settings.ts";
import type { Findings } from "./types.ts";

/** The log drivers that keep the logs on the node. */
const fileLogDrivers = ["json-file", "local"];

export function checkHosts(input: PlanInput, findings: Findings): void {
  const { hosts } = input.inventory;
  if (input.inventory.local.Swarm?.Cluster?.Spec.EncryptionConfig?.AutoLockManagers === true) {
    findings.notes.push(
      'autolock is not imported; after "prepare", enable it with "shoal swarm update --autolock"',
    );
  }
  for (const host of hosts) {
    const report = createReporter(`node ${host.name}`, findings);
    for (const error of host.errors) report.obstacle(error);
    if (hosts.find(({ name }) => name === host.name) !== host) {
      report.obstacle('two nodes have this name; remove the stale one with "docker node rm ID"');
    }
    const { Status, Description } = host.node ?? {};
    if (Status !== undefined && Status.State !== "ready") {
      report.obstacle(
        `it is ${Status.State}; repair it, or remove it with "docker node rm ${host.node?.ID}"`,
      );
    }
    if ((Description?.Platform?.OS ?? "linux") !== "linux") report.obstacle("Shoal needs Linux");
    checkDaemonSettings(host, report);
    checkShoal(host, input.inventory, report);
    checkDefaultLogDriver(host, input, report);
  }
}

function checkShoal({ name, node, shoal }: HostInventory, inventory: Inventory, report: Reporter) {
  if (shoal === null || node === null) return;
  const { LocalNodeState = "inactive", NodeID, ControlAvailable } = shoal.info.Swarm ?? {};
  if (LocalNodeState !== "inactive" && !inventory.shoal.nodes.some(({ ID }) => ID === NodeID)) {
    const command = `shoal swarm leave${ControlAvailable === true ? " --force" : ""}`;
    const advice = `run "${command}" there, which stops that swarm's tasks on the node`;
    report.obstacle(`shoald is in a swarm that this node does not manage; ${advice}`);
  }
  if (shoal.info.Name !== name) {
    report.obstacle(
      `shoald calls it ${shoal.info.Name}; set "node-name" in /etc/shoal/daemon.json`,
    );
  }
}

/** A service without a log driver uses the daemon's, and its logs must keep arriving. */
function checkDefaultLogDriver(host: HostInventory, input: PlanInput, report: Reporter): void {
  const [before, after] = [host.docker?.info.LoggingDriver, host.shoal?.info.LoggingDriver];
  if (before === undefined || after === undefined || before === after) return;
  if (input.inventory.docker.services.every(({ Spec }) => Spec.TaskTemplate.LogDriver?.Name))
    return;
  const difference = `the default log driver is ${before} in dockerd and ${after} in shoald`;
  if (fileLogDrivers.includes(before) || input.choices.logDriver === after) report.note(difference);
  else {
    const advice = `set "log-driver" in /etc/shoal/daemon.json, or use --log-driver ${after}`;
    report.obstacle(`${difference}; ${advice}`);
  }
}
