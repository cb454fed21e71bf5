/** Stock Debian guests for `script/test hosts`, and the commands that the tests run in them. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { shellQuote } from "../../src/lib/shell-quote.ts";
import { must, type Outcome, programs, run } from "../lib/command.ts";

/**
 * The directory that stores the guests, and caches their disk image and the container images
 * between runs.
 */
export const storage: string = process.env["HOSTS_STORAGE"] ?? "/var/tmp/shoal-hosts";
/** The address at which guests reach the machine that runs the tests. */
export const testerAddress = "10.78.0.254";
/** The timeout for one command or wait. Emulated guests on a busy host are very slow. */
export const stepMs = 600_000;

const subnet = "10.78.0.0/24";
const defaultSystem = process.env["HOSTS_OS"] ?? "debian-12";
/** If true, existing guests are reused and left running. */
const keepsGuests = process.env["HOSTS_KEEP"] === "1";
/** The retry interval is long, because each attempt uses the guest's CPU. */
const retryMs = 2_000;

export class Guest {
  readonly name: string;
  readonly address: string;

  private constructor(name: string, address: string) {
    this.name = name;
    this.address = address;
  }

  /** Boots a guest without Shoal. `flags` are added to `shoal machine create`. */
  static async boot(name: string, ...flags: readonly string[]): Promise<Guest> {
    return await Guest.bootSystem(defaultSystem, name, ...flags);
  }

  static async bootSystem(
    system: string,
    name: string,
    ...flags: readonly string[]
  ): Promise<Guest> {
    await mkdir(storage, { recursive: true });
    if (!(await guestNames()).includes(name)) {
      const stock = ["--driver", "qemu", "--os", system, "--no-provision", "--memory", "1536m"];
      await machine("create", ...stock, "--subnet", subnet, ...flags, name);
    } else if ((await machine("status", name)) === "Stopped") {
      await machine("start", name);
    }
    return new Guest(name, await machine("ip", name));
  }

  /** Returns the guest's IPv6 address, or "" if it is behind NAT. */
  findIpv6Address(): Promise<string> {
    return machine("inspect", "--format", "{{.Driver.IPv6Address}}", this.name);
  }

  /** Runs a shell script as root and returns its output. Throws if a command in it fails. */
  async sh(script: string): Promise<string> {
    const { code, out, err } = await this.attempt(script);
    if (code !== 0) throw new Error(`${this.name}: ${script}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  /** Runs a shell script as root and returns its exit code and output. */
  async attempt(script: string): Promise<Outcome> {
    return await run("ssh", [...this.#sshArguments(), `set -e; ${script}`], { timeoutMs: stepMs });
  }

  /** Runs a shell script whose standard input is a local file. */
  async pipe(file: string, script: string): Promise<string> {
    const ssh = ["ssh", ...this.#sshArguments(), `set -e; ${script}`].map(shellQuote).join(" ");
    return await must("sh", ["-c", `exec ${ssh} < "$0"`, file], { timeoutMs: stepMs });
  }

  /** Returns the address of a local socket that leads to the guest's daemon until the guest reboots. */
  async forwardApi(): Promise<string> {
    const socket = join(storage, "machines", this.name, "api.sock");
    const forward = ["-L", `${socket}:/run/shoal/shoal.sock`];
    await this.sh("true");
    await must("ssh", ["-O", "forward", ...forward, ...this.#sshArguments()]);
    return `unix://${socket}`;
  }

  /** Reboots the guest and returns when systemd has finished the next boot. */
  async reboot(): Promise<void> {
    const readBootId = "cat /proc/sys/kernel/random/boot_id";
    const before = await this.sh(readBootId);
    await this.sh("systemctl --no-block reboot");
    await eventually(
      `${this.name} to boot again`,
      async () => (await this.sh(readBootId)) !== before,
    );
    await this.attempt("systemctl is-system-running --wait");
  }

  /** All commands share one connection, because a handshake takes a second or more. */
  #sshArguments(): readonly string[] {
    const folder = join(storage, "machines", this.name);
    const options = [
      ...[`IdentityFile=${folder}/id_ed25519`, `UserKnownHostsFile=${folder}/known_hosts`],
      ...["IdentitiesOnly=yes", "BatchMode=yes", "LogLevel=ERROR", "ConnectTimeout=30"],
      ...["ControlMaster=auto", `ControlPath=${folder}/ssh.sock`, "ControlPersist=3600"],
      "StreamLocalBindUnlink=yes",
      ...["ServerAliveInterval=5", "ServerAliveCountMax=12"],
    ];
    return ["-F", "/dev/null", ...options.flatMap((one) => ["-o", one]), `root@${this.address}`];
  }
}

/** Removes all guests of the tests, unless HOSTS_KEEP is set. */
export async function removeGuests(): Promise<void> {
  const names = keepsGuests ? [] : await guestNames();
  if (names.length > 0) await machine("rm", "-y", ...names);
}

/** Retries `check` until it neither throws nor returns false. */
export async function eventually(what: string, check: () => Promise<unknown>): Promise<void> {
  const deadline = Date.now() + stepMs / 2;
  for (;;) {
    let cause: unknown;
    try {
      if ((await check()) !== false) return;
    } catch (error) {
      cause = error;
    }
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`, { cause });
    await delay(retryMs);
  }
}

/** Returns a function that runs `prepare` on its first call and caches the result. */
export function once<T>(prepare: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined;
  return () => {
    result ??= prepare();
    return result;
  };
}

async function guestNames(): Promise<readonly string[]> {
  return (await machine("ls", "-q")).split("\n").filter((name) => name.startsWith("hosts-"));
}

async function machine(...args: readonly string[]): Promise<string> {
  const options = { env: { MACHINE_STORAGE_PATH: storage }, timeoutMs: 3 * stepMs };
  return await must(join(programs, "shoal"), ["machine", ...args], options);
}
