/**
 * Measures image transfers between nodes without a registry. Links are rate-limited, because
 * otherwise the two CPUs that all nodes share would be the bottleneck.
 */
import { join } from "node:path";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { type Bench, commandMsMax, docker, image, packedBytes, secondsOf } from "./engines.ts";

const takers = 16;

/**
 * Limits a node's egress rate. Returns a function that reports how many bytes the node has sent.
 */
async function slowLink(node: LoneNode, linkRate: string): Promise<() => Promise<number>> {
  const [, link = ""] = (
    await node.inside("ip", "-o", "address", "show", "to", node.address)
  ).split(/\s+/);
  await node.inside(
    "tc",
    "qdisc",
    "add",
    "dev",
    link,
    "root",
    "tbf",
    "rate",
    linkRate,
    "burst",
    "1mb",
    "latency",
    "50ms",
  );
  return async () =>
    Number(/Sent (\d+)/.exec(await node.inside("tc", "-s", "qdisc", "show", "dev", link))?.[1]);
}

export async function nodes(bench: Bench): Promise<void> {
  const { ours, folder, linkRate, goal } = bench;
  const workers: LoneNode[] = [];
  const deploy = (name: string, count: number, ...words: string[]) =>
    secondsOf(async () => {
      await docker(
        ours,
        "service",
        "create",
        "-d",
        "--name",
        name,
        "--replicas",
        String(count),
        "--stop-grace-period",
        "0s",
        ...words,
        "sleep",
        "1d",
      );
      await ours.converged(name, count, { timeoutMs: commandMsMax });
    });
  try {
    await ours.stop();
    await ours.start();
    await ours.init();
    const token = await docker(ours, "swarm", "join-token", "-q", "worker");
    while (workers.length <= takers) {
      const node = await LoneNode.create(`w${workers.length}`, workers.length + 2, ours);
      workers.push(node);
      await node.start();
      await node.docker("swarm", "join", "--token", token, `${ours.address}:2377`);
      await slowLink(node, linkRate);
    }
    await ours.nodesReady(workers.length + 1);
    const sent = await slowLink(ours, linkRate);

    // The image names refer to a loopback port on which nothing listens.
    const [built, big] = ["127.0.0.1:1/built", "127.0.0.1:1/big"];
    await docker(ours, "build", "--quiet", "--tag", built, join(folder, "cached"));
    await deploy("built", 5, "--replicas-max-per-node", "1", built);
    const pin = await docker(
      ours,
      "service",
      "inspect",
      "built",
      "--format",
      "{{.Spec.TaskTemplate.ContainerSpec.Image}}",
    );
    goal("a built image runs on five nodes", "pinned", pin.includes("@sha256:"));

    await docker(ours, "pull", "--quiet", image);
    await docker(ours, "tag", image, big);
    const one = await deploy("one", 1, "--constraint", "node.hostname==w0", big);
    // Reset the state so that only the manager has the images, and it knows of no other copy.
    await docker(ours, "service", "rm", "one", "built");
    await workers.shift()?.destroy();
    await ours.stop();
    await ours.start();
    const before = await sent();
    const others = ["--constraint", "node.role==worker", "--constraint", "node.hostname!=w0"];
    const all = await deploy("all", takers, ...others, "--replicas-max-per-node", "1", big);
    const copies = ((await sent()) - before) / (await packedBytes(bench));
    goal(
      `to ${takers} nodes the holder sends the image ${copies.toFixed(1)} times`,
      "at most 4",
      copies <= 4,
    );
    const states = await docker(
      ours,
      "service",
      "ps",
      "--format",
      "{{.CurrentState}} {{.Error}}",
      "--no-trunc",
      "all",
    );
    const replaced = states
      .split("\n")
      .filter((state) => state !== "" && !state.startsWith("Running"));
    const example = replaced.length === 0 ? "" : `, such as: ${replaced[0]}`;
    goal(
      `${replaced.length} tasks were replaced meanwhile${example}`,
      "none",
      replaced.length === 0,
    );
    goal(
      `with links of ${linkRate} they take ${all.toFixed(0)} s, one takes ${one.toFixed(0)} s`,
      "at most 5 times",
      all <= 5 * one,
    );
  } finally {
    for (const node of workers) await node.destroy();
  }
}
