/**
 * `shoal machine env`, `config` and `context` print the settings that connect the Docker CLI to a
 * machine.
 */

import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { envText, shellName, unsetText } from "../../tools/machine/env.ts";
import type { Machines } from "../../tools/machine/provision.ts";
import { requireProvisioned } from "../../tools/machine/provision.ts";
import type { MachineRecord } from "../../tools/machine/record.ts";
import { printLine } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { machineNames, openMachines, runningMachine } from "../machines.ts";

export const storageFlag: FlagSpec = {
  name: "storage-path",
  short: "s",
  kind: "string",
  help: "Directory in which machines are stored (MACHINE_STORAGE_PATH, default ~/.shoal/machine)",
};
const swarmFlag: FlagSpec = {
  name: "swarm",
  kind: "bool",
  help: "Require the machine to be a swarm manager",
};
const env: CommandSpec = {
  name: "env",
  usage: "[OPTIONS] [NAME]",
  summary: "Display the commands to set up the environment for the Docker client",
  arguments: [0, 1],
  flags: [
    storageFlag,
    {
      name: "shell",
      kind: "string",
      help: "Force environment to be configured for a specified shell: [fish, cmd, powershell, tcsh, emacs], default is auto-detect",
    },
    { name: "unset", short: "u", kind: "bool", help: "Unset variables instead of setting them" },
    { name: "no-proxy", kind: "bool", help: "Add machine IP to NO_PROXY environment variable" },
    swarmFlag,
  ],
  run: async ({ cli, args, flags }) => {
    const shell = shellName(flags.text("shell"), cli.env["SHELL"]);
    const storage = flags.text("storage-path");
    const storageOption = storage === null ? "" : ` --storage-path ${shellQuote(storage)}`;
    if (flags.isEnabled("unset")) {
      cli.out.write(unsetText(shell, envNames, `shoal machine env${storageOption} -u`));
      return 0;
    }
    const machines = openMachines(cli, flags);
    const [name = ""] = await machineNames(machines, args);
    const record = await machines.store.get(name);
    const driver = machines.driver(record.driver);
    if ((await driver.state(record)) !== "Running") {
      throw failure(
        "failed-precondition",
        say`Error checking TLS connection: Host is not running: start it with ${command("machine start", name)}`,
      );
    }
    requireProvisioned(record);
    if (flags.isEnabled("swarm")) await requireManager(machines, record);
    const variables = {
      ...tlsVariables(machines, driver.url(record)),
      DOCKER_HOST: driver.url(record),
      DOCKER_MACHINE_NAME: name,
      ...(flags.isEnabled("no-proxy") ? noProxy(cli.env, driver.address(record)) : {}),
    };
    cli.out.write(envText(shell, variables, `shoal machine env${storageOption} ${name}`));
    return 0;
  },
};

const config: CommandSpec = {
  name: "config",
  usage: "[OPTIONS] [NAME]",
  summary: "Print the connection config for machine",
  arguments: [0, 1],
  flags: [storageFlag, swarmFlag],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    const [name = ""] = await machineNames(machines, args);
    const record = await runningMachine(machines, name);
    requireProvisioned(record);
    if (flags.isEnabled("swarm")) await requireManager(machines, record);
    const url = machines.driver(record.driver).url(record);
    const certDirectory = machines.store.certificates;
    if (url.startsWith("tcp://")) {
      printLine(cli, "--tlsverify");
      printLine(cli, `--tlscacert="${certDirectory}/ca.pem"`);
      printLine(cli, `--tlscert="${certDirectory}/cert.pem"`);
      printLine(cli, `--tlskey="${certDirectory}/key.pem"`);
    }
    printLine(cli, `-H=${url}`);
    return 0;
  },
};

const context: CommandSpec = {
  name: "context",
  usage: "[OPTIONS] [NAME]",
  summary: "Display the command that creates a Docker context for a machine",
  arguments: [0, 1],
  flags: [storageFlag],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    const [name = ""] = await machineNames(machines, args);
    const record = await machines.store.get(name);
    const url = machines.driver(record.driver).url(record);
    const certDirectory = machines.store.certificates;
    const files = url.startsWith("tcp://")
      ? `,ca=${certDirectory}/ca.pem,cert=${certDirectory}/cert.pem,key=${certDirectory}/key.pem`
      : "";
    const words = ["docker", "context", "create", name, "--docker", `host=${url}${files}`];
    printLine(cli, words.map(shellQuote).join(" "));
    return 0;
  },
};

const envNames = ["DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "DOCKER_HOST", "DOCKER_MACHINE_NAME"];

async function requireManager(machines: Machines, record: MachineRecord): Promise<void> {
  const { swarm } = await machines.api.summary(machines.driver(record.driver).url(record));
  if (swarm === "manager") return;
  throw failure(
    "failed-precondition",
    `"${record.name}" is not a swarm master. The --swarm flag is intended for use with swarm masters.`,
  );
}

/**
 * Returns the caller's `no_proxy` variable with the machine's address added if it is missing. Uses
 * `NO_PROXY` if `no_proxy` is not set.
 */
export function noProxy(
  env: Readonly<Record<string, string | undefined>>,
  address: string,
): Readonly<Record<string, string>> {
  const name = env["no_proxy"] ? "no_proxy" : "NO_PROXY";
  const hosts = (env[name] ?? "").split(",").filter((host) => host !== "");
  return { [name]: hosts.includes(address) ? hosts.join(",") : [...hosts, address].join(",") };
}

/** Returns the TLS variables for a TCP endpoint. A Unix socket needs none. */
function tlsVariables(machines: Machines, url: string): Readonly<Record<string, string>> {
  if (!url.startsWith("tcp://")) return {};
  return { DOCKER_TLS_VERIFY: "1", DOCKER_CERT_PATH: machines.store.certificates };
}

/** The commands that print a machine's connection settings. */
export const connectCommands: readonly CommandSpec[] = [env, config, context];
