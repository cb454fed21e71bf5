/** Copies the images that a group runs from Docker to Shoal, so that no registry is needed. */
import { spawn } from "node:child_process";
import { isDeepStrictEqual } from "node:util";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import type { Journal } from "../journal.ts";
import { imageIdleMs } from "../limits.ts";
import { loadImage } from "../node/operations.ts";
import { isImageId } from "../plan/images.ts";
import type { ContainerPlan, ServicePlan } from "../plan/types.ts";
import { type Session, settleAll } from "../session.ts";
import { composeImageLabel, type ImageJson } from "../types.ts";
import { findRegistryProblem, tryPull } from "./registry.ts";

interface ImageCopy {
  readonly node: string;
  readonly dockerId: string;
  readonly id: string;
}

/**
 * Copies a service's image, and returns the reference that Shoal's service uses. That has the
 * registry's digest if the nodes can get the image by it, and otherwise the image's ID.
 */
export async function copyServiceImage(
  session: Session,
  service: ServicePlan,
  note: (text: string) => void,
): Promise<string> {
  const { registryImage } = service;
  const reference = service.dockerSpec.TaskTemplate.ContainerSpec?.Image ?? "";
  const [name = ""] = reference.split("@");
  let problem: string | null = null;
  let pulledId: string | null = null;
  if (registryImage !== undefined) {
    problem = await findRegistryProblem(session, null, registryImage);
    // An archive of Docker lacks the manifests that the other nodes ask this one for.
    if (problem === null) pulledId = await tryPull(session, null, registryImage);
  }
  const copies = await copyOnAllNodes(session, service, reference, pulledId);
  if (registryImage !== undefined) {
    // A pull does not add the manifests to an image that this node has already loaded.
    const servedId = wasLoadedHere(session, pulledId) ? null : pulledId;
    problem ??= await checkNodes(
      session,
      registryImage,
      copies.filter(({ id }) => id !== servedId),
    );
    if (problem === null) return registryImage;
  }
  const [first] = copies;
  if (first === undefined) return reference;
  if (copies.some(({ id }) => id !== first.id)) {
    if (reference !== name) {
      const reason = `its nodes run ${reference} for different platforms, which needs the registry`;
      throw failure("failed-precondition", `${reason}: ${problem}`);
    }
    note(`its tasks run different versions of ${reference}, so it is not pinned to one`);
    for (const { node, id } of copies) await moveOwnTag(session, node, id, name);
    return reference;
  }
  if (problem !== null) {
    note(
      `it is pinned to the ID of its image, which only this swarm has, instead of ${registryImage}: ${problem}`,
    );
  }
  await copyToManager(session, first, name);
  return isImageId(name) ? first.id : `${name}@${first.id}`;
}

/**
 * Copies a container's image, and makes its request refer to the copy: by its name if that refers to
 * it in Shoal, and otherwise by its ID.
 */
export async function copyContainerImage(
  session: Session,
  { node, imageId, request }: ContainerPlan,
): Promise<void> {
  const image = await session.docker(node).get<ImageJson>(`/images/${imageId}/json`);
  const id = await copyImage(session, node, image, request.Image.split("@")[0] ?? "");
  const named = await session.shoal(node).find<ImageJson>(`/images/${request.Image}/json`);
  if (named?.Id !== id) request.Image = id;
  // The ID differs with the containerd image store, and Compose would create the container again.
  if (request.Labels?.[composeImageLabel] !== undefined) {
    request.Labels = { ...request.Labels, [composeImageLabel]: id };
  }
}

/** Copies each image that a task runs on its node. Throws if Docker no longer has one of them. */
async function copyOnAllNodes(
  session: Session,
  { tasks }: ServicePlan,
  reference: string,
  pulledId: string | null,
): Promise<readonly ImageCopy[]> {
  const [name = ""] = reference.split("@");
  const copies = await settleAll(
    session.journal.nodes.map(async ({ name: node, isLocal }) => {
      if (isLocal && pulledId !== null) {
        await tagIfUnused(session, node, pulledId, name);
        return [{ node, dockerId: "", id: pulledId }];
      }
      const docker = session.docker(node);
      const running = new Set(
        tasks.filter((task) => task.node === node).map(({ imageId }) => imageId),
      );
      const images =
        running.size > 0
          ? await settleAll([...running].map((id) => docker.get<ImageJson>(`/images/${id}/json`)))
          : [await docker.find<ImageJson>(`/images/${tasks[0]?.imageId ?? reference}/json`)];
      const onNode: ImageCopy[] = [];
      for (const image of images.filter((found) => found !== null)) {
        onNode.push({ node, dockerId: image.Id, id: await copyImage(session, node, image, name) });
      }
      return onNode;
    }),
  );
  // The image that this node has pulled may be for a platform that no task runs.
  return copies.flat().filter(({ dockerId }) => dockerId !== "");
}

function wasLoadedHere({ journal }: Session, id: string | null): boolean {
  const prefix = `${getLocalName(journal)}/`;
  return Object.entries(journal.images ?? {}).some(
    ([key, copy]) => key.startsWith(prefix) && copy === id,
  );
}

function getLocalName({ nodes }: Journal): string {
  return nodes.find(({ isLocal }) => isLocal)?.name ?? "";
}

/** Returns the reason why one of the nodes of these copies cannot use the registry, or null. */
async function checkNodes(session: Session, reference: string, copies: readonly ImageCopy[]) {
  const problems = await settleAll(
    [...new Set(copies.map(({ node }) => node))].map(async (node) => {
      const problem = await findRegistryProblem(session, node, reference);
      if (problem === null) await tryPull(session, node, reference);
      return problem;
    }),
  );
  return problems.find((problem) => problem !== null) ?? null;
}

async function copyImage(session: Session, node: string, image: ImageJson, name: string) {
  const { journal } = session;
  const shoal = session.shoal(node);
  const key = `${node}/${image.Id}`;
  let id = journal.images?.[key] ?? image.Id;
  if ((await shoal.find(`/images/${id}/json`)) === null) {
    session.print(`Copying image ${name} on ${node}`);
    id = await session
      .operations(node)
      .copyImage({ id: image.Id, idleMs: getIdleMs(session) })
      .catch((error) => {
        throw failure(
          "internal",
          `cannot copy image ${name} on ${node}: ${errorMessage(error)}`,
          error,
        );
      });
    // The IDs differ if Docker uses the containerd image store, so compare the layers.
    const copy = await shoal.get<ImageJson>(`/images/${id}/json`);
    if (!isDeepStrictEqual(copy.RootFS.Layers ?? [], image.RootFS.Layers ?? [])) {
      throw failure("internal", `the copy of image ${name} on ${node} differs from the original`);
    }
    journal.images = { ...journal.images, [key]: id };
  }
  await tagIfUnused(session, node, id, name);
  return id;
}

async function tagIfUnused(session: Session, node: string | null, id: string, name: string) {
  if (isImageId(name) || (await session.shoal(node).find(`/images/${name}/json`)) !== null) return;
  await tag(session, node, id, name);
}

/** Moves a tag from a version that the import copied earlier. Throws if the tag is someone else's. */
async function moveOwnTag(session: Session, node: string, id: string, name: string) {
  const { Id: current } = await session.shoal(node).get<ImageJson>(`/images/${name}/json`);
  if (current === id) return;
  if (Object.values(session.journal.images ?? {}).includes(current)) {
    return await tag(session, node, id, name);
  }
  throw failure(
    "conflict",
    `Shoal has another image named ${name} on ${node}; run "shoal rmi ${name}" there`,
  );
}

async function tag(session: Session, node: string | null, id: string, name: string) {
  const [, repo = name, tag = "latest"] = /^(.*):([^/]+)$/.exec(name) ?? [];
  await session.shoal(node).post(`/images/${id}/tag?${new URLSearchParams({ repo, tag })}`);
}

/** Gives this manager an image that only other nodes have, so that every node can fetch it. */
async function copyToManager(session: Session, { node, dockerId, id }: ImageCopy, name: string) {
  if ((await session.shoal().find(`/images/${id}/json`)) !== null) return;
  session.print(`Copying image ${name} from ${node} to this node`);
  const { dockerSocket, shoalSocket } = session.settings.access;
  const [program = "", ...args] = session.agentCommand(node);
  const child = spawn(program, [...args, shellQuote(dockerSocket), dockerId], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  child.once("error", (error) => child.stdout.destroy(error));
  try {
    await tagIfUnused(
      session,
      null,
      await loadImage(shoalSocket, child.stdout, getIdleMs(session)),
      name,
    );
  } catch (error) {
    throw failure("internal", `cannot copy image ${name} from ${node}: ${errorMessage(error)}`);
  } finally {
    child.kill("SIGKILL");
    child.unref();
  }
  const { journal } = session;
  journal.images = { ...journal.images, [`${getLocalName(journal)}/${id}`]: id };
}

function getIdleMs({ settings }: Session): number {
  return Math.max(imageIdleMs, settings.waitMs);
}
