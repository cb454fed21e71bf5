/** Copies the images that a group runs from Docker to Shoal, so that no registry is needed. */
import { spawn } from "node:child_process";
import { isDeepStrictEqual } from "node:util";
import { errorMessage, failure } from "../../lib/errors.ts";
import { shellQuote } from "../../machine/shell-quote.ts";
import { copyTimeoutMs } from "../limits.ts";
import { loadImage } from "../node/operations.ts";
import type { ContainerPlan, ServicePlan } from "../plan/types.ts";
import { type Session, settleAll } from "../session.ts";

interface ImageJson {
  readonly Id: string;
  readonly RootFS: { readonly Layers?: readonly string[] };
}

/** Copies a service's image, and returns the reference that Shoal's service uses. */
export async function copyServiceImage(session: Session, service: ServicePlan): Promise<string> {
  const reference = service.dockerSpec.TaskTemplate.ContainerSpec?.Image ?? "";
  const [name = "", digest] = reference.split("@");
  const runningIds = new Set(service.tasks.map(({ imageId }) => imageId));
  const [firstId = reference] = runningIds;
  if (runningIds.size > 1 && digest !== undefined) {
    // The digest names an index of several platforms, which `docker save` does not preserve.
    const nodes = new Set(service.tasks.map(({ node }) => node));
    await settleAll([...nodes].map((node) => pullImage(session, node, reference)));
    return reference;
  }
  const copies = await settleAll(
    session.journal.nodes.map(async ({ name: node }) => {
      const source = service.tasks.find((task) => task.node === node)?.imageId ?? firstId;
      const image = await session.docker(node).find<ImageJson>(`/images/${source}/json`);
      return image === null
        ? []
        : [{ node, image, id: await copyImage(session, node, image, name) }];
    }),
  );
  const [first, ...others] = copies.flat();
  if (first === undefined) return reference;
  if (others.some(({ id }) => id !== first.id)) {
    session.print(`Service ${service.name} is not pinned, because its image differs between nodes`);
    return reference;
  }
  await copyToManager(session, first.node, first.image.Id, first.id, name);
  return isImageId(name) ? first.id : `${name}@${first.id}`;
}

/** Copies a container's image, and returns its name if that refers to it in Shoal, or else its ID. */
export async function copyContainerImage(
  session: Session,
  container: ContainerPlan,
): Promise<string> {
  const { node, imageId, request } = container;
  const image = await session.docker(node).get<ImageJson>(`/images/${imageId}/json`);
  const id = await copyImage(session, node, image, request.Image.split("@")[0] ?? "");
  const named = await session.shoal(node).find<ImageJson>(`/images/${request.Image}/json`);
  return named?.Id === id ? request.Image : id;
}

function isImageId(name: string): boolean {
  return /^(sha256:)?[0-9a-f]{12,64}$/.test(name);
}

async function copyImage(session: Session, node: string, image: ImageJson, name: string) {
  const shoal = session.shoal(node);
  let id = image.Id;
  if ((await shoal.find(`/images/${id}/json`)) === null) {
    session.print(`Copying image ${name} on ${node}`);
    id = await session
      .operations(node)
      .copyImage(image.Id)
      .catch((error) => {
        throw failure("internal", `cannot copy image ${name} on ${node}: ${errorMessage(error)}`);
      });
    // The IDs differ if Docker uses the containerd image store, so compare the layers.
    const copy = await shoal.get<ImageJson>(`/images/${id}/json`);
    if (!isDeepStrictEqual(copy.RootFS.Layers ?? [], image.RootFS.Layers ?? [])) {
      throw failure("internal", `the copy of image ${name} on ${node} differs from the original`);
    }
  }
  await tagIfUnused(session, node, id, name);
  return id;
}

async function tagIfUnused(session: Session, node: string | null, id: string, name: string) {
  const shoal = session.shoal(node);
  if (isImageId(name) || (await shoal.find(`/images/${name}/json`)) !== null) return;
  const [, repo = name, tag = "latest"] = /^(.*):([^/]+)$/.exec(name) ?? [];
  await shoal.post(`/images/${id}/tag?${new URLSearchParams({ repo, tag })}`);
}

/** Gives this manager an image that only other nodes have, so that every node can fetch it. */
async function copyToManager(
  session: Session,
  node: string,
  dockerId: string,
  id: string,
  name: string,
) {
  if ((await session.shoal().find(`/images/${id}/json`)) !== null) return;
  session.print(`Copying image ${name} from ${node} to this node`);
  const { dockerSocket, shoalSocket } = session.settings.access;
  const [program = "", ...args] = session.agentCommand(node);
  const child = spawn(program, [...args, shellQuote(dockerSocket), dockerId], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  child.once("error", (error) => child.stdout.destroy(error));
  try {
    await tagIfUnused(session, null, await loadImage(shoalSocket, child.stdout), name);
  } catch (error) {
    throw failure("internal", `cannot copy image ${name} from ${node}: ${errorMessage(error)}`);
  } finally {
    child.kill();
  }
}

async function pullImage(session: Session, node: string, reference: string): Promise<void> {
  const shoal = session.shoal(node);
  if ((await shoal.find(`/images/${reference}/json`)) !== null) return;
  session.print(`Pulling image ${reference} on ${node}`);
  const path = `/images/create?${new URLSearchParams({ fromImage: reference })}`;
  const output = await shoal.send("POST", path, undefined, copyTimeoutMs).catch(errorMessage);
  if ((await shoal.find(`/images/${reference}/json`)) !== null) return;
  const reason = `${String(output).trim().split("\n").at(-1)}; pull it there with "shoal pull"`;
  throw failure("failed-precondition", `cannot pull ${reference} on ${node}: ${reason}`);
}
