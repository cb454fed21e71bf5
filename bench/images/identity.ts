/**
 * Checks that an image keeps its digest when it passes through registries, and its ID and tags when
 * it passes through dockerd's archives.
 */
import { join } from "node:path";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { type Bench, docker, image, startRegistry } from "./engines.ts";

const otherPort = 5002;

export async function identity({ ours, dockerd, folder, goal }: Bench): Promise<void> {
  const copy = `127.0.0.1:${otherPort}/copy:1`;
  const pull = async (node: LoneNode, name: string) =>
    /^Digest: (\S+)/m.exec(await docker(node, "pull", name))?.[1];
  for (const node of [ours, dockerd]) await startRegistry(node, folder, otherPort);
  const digest = await pull(ours, image);
  await docker(ours, "tag", image, copy);
  await docker(ours, "push", "--quiet", copy);
  const isSame = digest !== undefined && (await pull(dockerd, copy)) === digest;
  goal("pull, tag, push to another registry, pull by dockerd", "same digest", isSame);
  await docker(dockerd, "rmi", copy);

  const archive = join(folder, "moved.tar");
  const ids = (node: LoneNode) => docker(node, "inspect", "--format", "{{.Id}}", image, copy);
  const move = async (from: LoneNode, to: LoneNode) => {
    await docker(from, "save", "--output", archive, image, copy);
    await docker(from, "rmi", image, copy);
    await docker(to, "load", "--quiet", "--input", archive);
    return await ids(to);
  };
  const seen = new Set([await ids(ours), await move(ours, dockerd), await move(dockerd, ours)]);
  goal("save here, load in dockerd, and back", "same ids and tags", seen.size === 1);
  await docker(ours, "rmi", image, copy);
}
