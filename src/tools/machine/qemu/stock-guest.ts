/** Generates the first-boot configuration of a stock guest, and waits for the guest to boot. */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { getInterfaceAddresses } from "../behind.ts";
import { slowJoinRetryMs, stockBootMs } from "../limits.ts";
import { hostHasIpv6 } from "../netns/network.ts";
import { pause, run, runOrThrow } from "../process.ts";
import type { MachineRecord } from "../record.ts";
import { type SshTarget, sshCommand } from "../remote/ssh-command.ts";

export interface GuestKeys {
  /** The public key that may log in as root. */
  readonly authorizedKey: string;
  readonly hostKey: string;
  readonly hostPublicKey: string;
}

interface GuestFile {
  readonly text: string;
  readonly mode: number;
}

/** Returns the configuration files, keyed by their path relative to the guest's root directory. */
export function firstBootFiles(
  machine: MachineRecord,
  keys: GuestKeys,
): Readonly<Record<string, GuestFile>> {
  const publicFile = (text: string): GuestFile => ({ text, mode: 0o644 });
  const privateFile = (text: string): GuestFile => ({ text, mode: 0o600 });
  const { name } = machine;
  const addresses = getInterfaceAddresses(machine, hostHasIpv6());
  const network = addresses.map(({ cidr, gateway }) => `Address=${cidr}\nGateway=${gateway}\n`);
  const userData = machine.stock?.userData ?? null;
  const seedDirectory = "var/lib/cloud/seed/nocloud";
  return {
    "etc/hostname": publicFile(`${name}\n`),
    "etc/hosts": publicFile(`127.0.0.1 localhost\n127.0.1.1 ${name}\n::1 localhost\n`),
    "etc/resolv.conf": publicFile(`nameserver ${addresses[0]?.gateway}\n`),
    "etc/systemd/network/10-eth0.network": publicFile(
      `[Match]\nName=eth0\n\n[Network]\n${network.join("")}IPv6AcceptRA=no\n`,
    ),
    "etc/ssh/ssh_host_ed25519_key": privateFile(keys.hostKey),
    "etc/ssh/ssh_host_ed25519_key.pub": publicFile(keys.hostPublicKey),
    // The default key exchange takes seconds on an emulated CPU.
    "etc/ssh/sshd_config.d/shoal-machine.conf": publicFile("KexAlgorithms curve25519-sha256\n"),
    "root/.ssh/authorized_keys": privateFile(keys.authorizedKey),
    ...(userData === null
      ? { "etc/cloud/cloud-init.disabled": publicFile("") }
      : {
          [`${seedDirectory}/meta-data`]: publicFile(
            `${JSON.stringify({ "instance-id": name, "local-hostname": name })}\n`,
          ),
          [`${seedDirectory}/user-data`]: privateFile(userData),
        }),
  };
}

/** Writes the files to a tar archive. It lists no directories, so the guest's directories keep their modes. */
export async function writeArchive(
  archive: string,
  files: Readonly<Record<string, GuestFile>>,
): Promise<void> {
  const root = `${archive}.files`;
  await rm(root, { recursive: true, force: true });
  await mkdir(root, { mode: 0o700 });
  await writeFile(archive, "", { mode: 0o600 });
  for (const [path, { text }] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  for (const mode of new Set(Object.values(files).map((file) => file.mode))) {
    await runOrThrow(`writing ${archive}`, [
      ...["tar", "-C", root, "--owner=0", "--group=0", `--mode=${mode.toString(8)}`],
      ...["-rf", archive, ...Object.keys(files).filter((path) => files[path]?.mode === mode)],
    ]);
  }
  await rm(root, { recursive: true, force: true });
}

/**
 * Waits until systemd has finished booting, which includes cloud-init. Returns the names of the units that failed.
 * Throws `unavailable` if the guest stops or does not finish in time.
 */
export async function waitUntilBooted(
  name: string,
  target: SshTarget,
  guest: { readonly isRunning: () => boolean; readonly logTail: () => Promise<string> },
): Promise<readonly string[]> {
  const script = "systemctl is-system-running --wait; systemctl --failed --plain --no-legend";
  const deadline = Date.now() + stockBootMs;
  for (;;) {
    const seconds = Math.max(1, Math.ceil((deadline - Date.now()) / 1000));
    const ssh = sshCommand(target, ["sh", "-c", script], false);
    const { stdout, stderr } = await run(["timeout", String(seconds), ...ssh]);
    const [state = "", ...failedUnitLines] = stdout.trim().split("\n");
    if (state === "running" || state === "degraded") {
      return failedUnitLines.map((line) => line.split(" ")[0] ?? "");
    }
    if (!guest.isRunning() || Date.now() > deadline) {
      const reason = guest.isRunning()
        ? `it has not finished booting after ${stockBootMs / 1000} s (${state || stderr.trim() || "systemd is still starting units"})`
        : "QEMU exited";
      throw failure(
        "unavailable",
        `waiting for machine ${name}: ${reason}. The console's last lines: ${await guest.logTail()}`,
      );
    }
    await pause(slowJoinRetryMs);
  }
}
