/** How a docker command reaches a machine: `shoal machine env`, `config` and `context`. */
import { failure } from "../../lib/errors.ts";
import { envText, shellName, unsetText } from "../../machine/env.ts";
import type { Machines } from "../../machine/provision.ts";
import { requireProvisioned } from "../../machine/provision.ts";
import type { MachineRecord } from "../../machine/record.ts";
import { shellQuote } from "../../machine/shell-quote.ts";
import { say } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { machineNames, openMachines, runningMachine } from "../machines.ts";

export const storageFlag: FlagSpec = {
  name: "storage-path",
  short: "s",
  kind: "string",
  help: "Where machines are kept (MACHINE_STORAGE_PATH, default ~/.shoal/machine)",
};
const swarmFlag: FlagSpec = {
  name: "swarm",
  kind: "bool",
  help: "The machine must be a manager, whose API is that of the whole swarm",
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
    const where = storage === null ? "" : ` --storage-path ${shellQuote(storage)}`;
    if (flags.on("unset")) {
      cli.out.write(unsetText(shell, envNames, `shoal machine env${where} -u`));
      return 0;
    }
    const machines = openMachines(cli, flags);
    const [name = ""] = await machineNames(machines, args);
    const record = await machines.store.get(name);
    const driver = machines.driver(record.driver);
    if ((await driver.state(record)) !== "Running") {
      throw failure(
        "failed-precondition",
        `Error checking TLS connection: Host is not running: start it with "shoal machine start ${name}"`,
      );
    }
    requireProvisioned(record);
    if (flags.on("swarm")) await requireManager(machines, record);
    const variables = {
      ...tlsVariables(machines, driver.url(record)),
      DOCKER_HOST: driver.url(record),
      DOCKER_MACHINE_NAME: name,
      ...(flags.on("no-proxy") ? noProxy(cli.env, driver.address(record)) : {}),
    };
    cli.out.write(envText(shell, variables, `shoal machine env${where} ${name}`));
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
    if (flags.on("swarm")) await requireManager(machines, record);
    const url = machines.driver(record.driver).url(record);
    const folder = machines.store.certificates;
    if (url.startsWith("tcp://")) {
      say(cli, "--tlsverify");
      say(cli, `--tlscacert="${folder}/ca.pem"`);
      say(cli, `--tlscert="${folder}/cert.pem"`);
      say(cli, `--tlskey="${folder}/key.pem"`);
    }
    say(cli, `-H=${url}`);
    return 0;
  },
};

const context: CommandSpec = {
  name: "context",
  usage: "[OPTIONS] [NAME]",
  summary: "Display the command that makes a docker context for a machine",
  arguments: [0, 1],
  flags: [storageFlag],
  run: async ({ cli, args, flags }) => {
    const machines = openMachines(cli, flags);
    const [name = ""] = await machineNames(machines, args);
    const record = await machines.store.get(name);
    const url = machines.driver(record.driver).url(record);
    const folder = machines.store.certificates;
    const files = url.startsWith("tcp://")
      ? `,ca=${folder}/ca.pem,cert=${folder}/cert.pem,key=${folder}/key.pem`
      : "";
    const words = ["docker", "context", "create", name, "--docker", `host=${url}${files}`];
    say(cli, words.map(shellQuote).join(" "));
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

/** The variable that the caller has, with the machine's address added once; in capitals when there is none. */
export function noProxy(
  env: Readonly<Record<string, string | undefined>>,
  address: string,
): Readonly<Record<string, string>> {
  const name = env["no_proxy"] ? "no_proxy" : "NO_PROXY";
  const hosts = (env[name] ?? "").split(",").filter((host) => host !== "");
  return { [name]: hosts.includes(address) ? hosts.join(",") : [...hosts, address].join(",") };
}

/** Variables for an API over TCP; none for a socket. */
function tlsVariables(machines: Machines, url: string): Readonly<Record<string, string>> {
  if (!url.startsWith("tcp://")) return {};
  return { DOCKER_TLS_VERIFY: "1", DOCKER_CERT_PATH: machines.store.certificates };
}

/** Commands that say how to reach a machine. */
export const connectCommands: readonly CommandSpec[] = [env, config, context];
