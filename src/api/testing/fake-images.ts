/** For tests: images and volumes from plain arrays. */

import type { Backend } from "../../backend/backend.ts";
import { failure } from "../../lib/errors.ts";
import { validateVolume } from "../../model/volume.ts";
import { aVolume, ids, type World } from "./fake-world.ts";

/** `did` keeps what was asked. */
export function fakeImages(
  world: World,
  did: (name: string, value: unknown) => void,
): Pick<Backend, "images" | "volumes"> {
  const image = (reference: string) => {
    const found = world.images.find(
      ({ id, tags }) =>
        id === reference || tags.includes(reference) || tags.includes(`${reference}:latest`),
    );
    if (found === undefined) throw failure("not-found", `No such image: ${reference}`);
    return found;
  };
  return {
    images: {
      list: async () => world.images,
      get: async (reference) => image(reference),
      async *save(references) {
        for (const reference of references) image(reference);
        yield new TextEncoder().encode(references.join(","));
      },
      history: async (reference) => {
        const { id, tags, history } = image(reference);
        return history.toReversed().map((step, at) => ({
          ...step,
          id: at === 0 ? id : null,
          tags: at === 0 ? tags : [],
          sizeBytes: step.emptyLayer ? 0 : 1_984_182,
        }));
      },
      prune: async ({ danglingOnly, fits }) => {
        did("images.prune", { danglingOnly, fits: world.images.filter(fits).length });
        return { removed: [{ deleted: ids.image }], reclaimedBytes: 1_984_182 };
      },
      usage: async () =>
        new Map(world.images.map(({ id }) => [id, { sharedBytes: 0, containers: 1, children: 0 }])),
      async *load(archive) {
        const { value: first } = await archive[Symbol.asyncIterator]().next();
        // Refused before the rest is read.
        if (
          Buffer.from(first ?? [])
            .toString()
            .startsWith("refuse")
        ) {
          throw failure("invalid", "not an archive");
        }
        const text = Buffer.from(first ?? []).toString() + (await textOf(archive));
        if (text === "broken") throw failure("invalid", "invalid tar header");
        yield "Loaded image: busybox:latest";
        if (text === "half") throw failure("invalid", "unexpected EOF");
        yield "Loaded image: other:1";
      },
      importRoot: async (archive, options) => {
        did("images.importRoot", { ...options, archive: await textOf(archive) });
        return ids.image;
      },
      tag: async (reference, target) => {
        did("images.tag", { id: image(reference).id, target });
      },
      remove: async (reference, options) => {
        did("images.remove", { id: image(reference).id, options });
        return [{ untagged: reference }, { deleted: ids.image }];
      },
    },
    volumes: {
      list: async () => world.volumes,
      get: async (name) => {
        const found = world.volumes.find((volume) => volume.name === name);
        if (found === undefined) throw failure("not-found", `get ${name}: no such volume`);
        return found;
      },
      create: async (driver, spec) => {
        validateVolume(driver, spec);
        did("volumes.create", spec);
        return aVolume(spec.name, spec);
      },
      remove: async (name, force) => {
        did("volumes.remove", { name, force });
      },
      prune: async (names) => {
        did("volumes.prune", names);
        return { removed: names, bytes: 5 };
      },
      bytes: async () => 4_096,
    },
  };
}

async function textOf(body: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}
