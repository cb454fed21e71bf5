/**
 * Adds latency to a machine's link with vde_switch and wirefilter. Unlike netem, which many kernels
 * lack, they need no kernel module.
 *
 * The machine's port is moved from the switch's bridge to a separate bridge. wirefilter connects a
 * tap device on each bridge and delays every frame between them.
 */
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import { bridgeName, isPinned, netnsFile, runInNamespace } from "../netns/network.ts";
import { run, runOrThrow } from "../process.ts";

export interface DelayedPort {
  /** The network namespace of the switch. */
  readonly switchName: string;
  readonly port: string;
  /** The machine's directory, which holds the PID files and logs of the helper processes. */
  readonly directory: string;
}

/** Returns the name of a delayed machine's port on the switch's bridge. */
export function delayedPortName(port: string): string {
  return `${port}-out`;
}

/** Delays frames in both directions by `delayMs`, plus or minus up to `jitterMs`. */
export async function startDelay(
  link: DelayedPort,
  delayMs: number,
  jitterMs: number,
): Promise<void> {
  const toolLookup = await run(["sh", "-c", "command -v vde_switch && command -v wirefilter"]);
  if (toolLookup.code !== 0) {
    throw failure(
      "failed-precondition",
      "fault delay needs vde_switch and wirefilter; install vde-switch and vde-wirefilter",
    );
  }
  await stopDelay(link);
  const { port } = link;
  const [machineBridge, innerTap, outerTap] = [`${port}-br`, `${port}-in`, delayedPortName(port)];
  const operation = `delaying ${port}`;
  const nsenter = ["nsenter", `--net=${netnsFile(link.switchName)}`, "--"];
  await runOrThrow(
    operation,
    [...nsenter, "ip", "-batch", "-"],
    [
      `link add ${machineBridge} type bridge forward_delay 0`,
      `tuntap add ${innerTap} mode tap`,
      `tuntap add ${outerTap} mode tap`,
      `link set ${innerTap} master ${machineBridge} up`,
      `link set ${outerTap} master ${bridgeName} up`,
      `link set ${machineBridge} up`,
      "",
    ].join("\n"),
  );
  const directory = join(link.directory, "delay");
  await mkdir(directory, { recursive: true });
  // wirefilter exits when its stdin closes, so sleep keeps it open. Both run in one process group,
  // so that they can be killed together.
  const script = `cd "$1" && vde_switch --daemon --hub --tap "$2" --sock hub --pidfile "$1/hub.pid" < /dev/null > log 2>&1 &&
setsid -f sh -c 'echo $$ > filter.pid; sleep infinity | wirefilter -v "hub:tap://$1" -d "$2"' sh "$3" "$4" < /dev/null >> log 2>&1`;
  const delay = jitterMs === 0 ? String(delayMs) : `${delayMs}+${jitterMs}`;
  await runOrThrow(operation, [
    ...nsenter,
    "sh",
    "-c",
    script,
    "sh",
    directory,
    innerTap,
    outerTap,
    delay,
  ]);
  await runOrThrow(operation, [...nsenter, "ip", "link", "set", port, "master", machineBridge]);
}

/** Removes the delay. Does nothing if there is none. */
export async function stopDelay(link: DelayedPort): Promise<void> {
  const { port, switchName } = link;
  const directory = join(link.directory, "delay");
  const script = `cd "$1" 2>/dev/null || exit 0
[ ! -s filter.pid ] || kill -- -"$(cat filter.pid)" 2>/dev/null
[ ! -s hub.pid ] || kill "$(cat hub.pid)" 2>/dev/null
exit 0`;
  await runOrThrow(`ending the delay of ${port}`, ["sh", "-c", script, "sh", directory]);
  await rm(directory, { recursive: true, force: true });
  if (!isPinned(switchName)) return;
  // Ignore failures, because the machine may be stopped and its port gone.
  await runInNamespace(switchName, ["ip", "link", "set", port, "master", bridgeName]);
  for (const name of [`${port}-br`, `${port}-in`, delayedPortName(port)]) {
    await runInNamespace(switchName, ["ip", "link", "del", name]);
  }
}
