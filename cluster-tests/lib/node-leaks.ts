/** Detects node resources that remain after containers have been removed. */
import { until } from "./command.ts";
import { LoneNode } from "./lone-node.ts";

/** The maximum number of leaked resources to list in an error. */
const toldMax = 20;

/**
 * Lists a node's processes, mounts, links, rules, cgroups and files, one per line. Numbers that
 * change on their own are omitted.
 */
export async function holdingsOf(node: LoneNode): Promise<readonly string[]> {
  const { dataRoot, execRoot } = node;
  const commands = [
    "ps -eo args= | grep -v '^ps \\|^grep \\|^sh -c\\|^sleep\\|shoald\\|<defunct>'",
    "cut -d' ' -f5 /proc/self/mountinfo",
    "ip -o link | cut -d: -f2",
    "nft list ruleset | grep -v packets",
    `find ${execRoot} ${dataRoot}/containers ${dataRoot}/volumes | grep -v '/roots$\\|/memory-limit$'`,
    `for name in $(ls ${execRoot}/netns); do echo $name; nsenter --net=${execRoot}/netns/$name ip -o link | cut -d: -f2; done`,
  ];
  const found: string[] = [];
  for (const command of commands) {
    found.push(...(await node.tryInside("sh", "-c", command)).out.split("\n"));
  }
  return [...found, ...node.cgroups()];
}

/** Waits until the node has no resources beyond those in `before`. */
export async function nothingMore(
  before: readonly string[],
  look: () => Promise<readonly string[]>,
): Promise<void> {
  await until("nothing to be left", async () => {
    const more = (await look()).filter((one) => !before.includes(one));
    if (more.length === 0) return true;
    throw new Error(more.slice(0, toldMax).join("\n"));
  });
}

/**
 * Starts an engine and runs one container to establish a baseline. Returns the engine and a leak
 * check against that baseline.
 */
export async function startEngine(
  name: string,
): Promise<{ readonly node: LoneNode; readonly nothingIsLeft: () => Promise<void> }> {
  const node = await LoneNode.create(name);
  let before: readonly string[];
  try {
    await node.start();
    await node.loadBusybox();
    await node.docker("run", "--rm", "busybox", "true");
    before = await holdingsOf(node);
  } catch (error) {
    await node.destroy();
    throw error;
  }
  return {
    node,
    async nothingIsLeft() {
      const containers = await node.docker("ps", "-aq");
      if (containers !== "") throw new Error(`containers are left: ${containers}`);
      await nothingMore(before, () => holdingsOf(node));
    },
  };
}
