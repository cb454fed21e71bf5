/**
 * Delay on the link of one machine, by vde_switch and wirefilter: they need no kernel module, where netem is one that many
 * kernels lack.
 *
 * The machine's port leaves the switch's bridge for one of its own. A tap there and one on the switch's bridge are joined
 * by wirefilter, which holds every frame for a while.
 */
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { bridgeName, inside, isPinned, netnsFile } from "../netns/network.ts";
import { must, run } from "../process.ts";

export interface DelayedPort {
  /** Network namespace of the switch. */
  readonly switchName: string;
  readonly port: string;
  /** Of the machine, for the programs' files. */
  readonly directory: string;
}

/** The port that a delayed machine has on the switch's bridge. */
export function delayedPortName(port: string): string {
  return `${port}-out`;
}

/** Holds the frames of both directions for `delayMs`, more or less by up to `jitterMs`. */
export async function startDelay(
  link: DelayedPort,
  delayMs: number,
  jitterMs: number,
): Promise<void> {
  const found = await run(["sh", "-c", "command -v vde_switch && command -v wirefilter"]);
  if (found.code !== 0) {
    throw failure(
      "failed-precondition",
      "fault delay needs vde_switch and wirefilter; install vde-switch and vde-wirefilter",
    );
  }
  await stopDelay(link);
  const { port } = link;
  const [own, near, far] = [`${port}-br`, `${port}-in`, delayedPortName(port)];
  const doing = `delaying ${port}`;
  const enter = ["nsenter", `--net=${netnsFile(link.switchName)}`, "--"];
  await must(
    doing,
    [...enter, "ip", "-batch", "-"],
    [
      `link add ${own} type bridge forward_delay 0`,
      `tuntap add ${near} mode tap`,
      `tuntap add ${far} mode tap`,
      `link set ${near} master ${own} up`,
      `link set ${far} master ${bridgeName} up`,
      `link set ${own} up`,
      "",
    ].join("\n"),
  );
  const folder = join(link.directory, "delay");
  await mkdir(folder, { recursive: true });
  // wirefilter reads commands from its input and ends with it: sleep keeps it open. One process group, to end them together.
  const script = `cd "$1" && vde_switch --daemon --hub --tap "$2" --sock hub --pidfile "$1/hub.pid" < /dev/null > log 2>&1 &&
setsid -f sh -c 'echo $$ > filter.pid; sleep infinity | wirefilter -v "hub:tap://$1" -d "$2"' sh "$3" "$4" < /dev/null >> log 2>&1`;
  const delay = jitterMs === 0 ? String(delayMs) : `${delayMs}+${jitterMs}`;
  await must(doing, [...enter, "sh", "-c", script, "sh", folder, near, far, delay]);
  await must(doing, [...enter, "ip", "link", "set", port, "master", own]);
}

/** Fine when there is no delay. */
export async function stopDelay(link: DelayedPort): Promise<void> {
  const { port, switchName } = link;
  const folder = join(link.directory, "delay");
  const script = `cd "$1" 2>/dev/null || exit 0
[ ! -s filter.pid ] || kill -- -"$(cat filter.pid)" 2>/dev/null
[ ! -s hub.pid ] || kill "$(cat hub.pid)" 2>/dev/null
exit 0`;
  await must(`ending the delay of ${port}`, ["sh", "-c", script, "sh", folder]);
  await rm(folder, { recursive: true, force: true });
  if (!isPinned(switchName)) return;
  // The machine may be off and its port gone; each line stands for itself.
  await inside(switchName, ["ip", "link", "set", port, "master", bridgeName]);
  for (const name of [`${port}-br`, `${port}-in`, delayedPortName(port)]) {
    await inside(switchName, ["ip", "link", "del", name]);
  }
}
