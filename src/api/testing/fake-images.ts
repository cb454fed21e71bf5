/** Fakes of the image and volume backends for tests, backed by plain arrays. */

import type { Backend } from "../../backend/backend.ts";
import { failure } from "../../lib/errors.ts";
import { requireLocalDriver, validateVolume } from "../../model/volume.ts";
import { aVolume, type FakeState, ids } from "./fake-state.ts";

/** `record` is called with the name and arguments of each call. */
export function fakeImages(
  state: FakeState,
  record: (name: string, value: unknown) => void,
): Pick<Backend, "images" | "volumes"> {
  const findImage = (reference: string) => {
    const found = state.images.find(
      ({ id, tags }) =>
        id === reference || tags.includes(reference) || tags.includes(`${reference}:latest`),
    );
    if (found === undefined) throw failure("not-found", `No such image: ${reference}`);
    return found;
  };
  return {
    images: {
      list: async () => state.images,
      get: async (reference) => findImage(reference),
      async *save(references) {
        for (const reference of references) findImage(reference);
        yield new TextEncoder().encode(references.join(","));
      },
      history: async (reference) => {
        const { id, tags, history } = findImage(reference);
        return history.toReversed().map((step, index) => ({
          ...step,
          id: index === 0 ? id : null,
          tags: index === 0 ? tags : [],
          sizeBytes: step.emptyLayer ? 0 : 1_984_182,
        }));
      },
      prune: async ({ danglingOnly, fits }) => {
        record("images.prune", { danglingOnly, fits: state.images.filter(fits).length });
        return { removed: [{ deleted: ids.image }], reclaimedBytes: 1_984_182 };
      },
      usage: async () =>
        new Map(state.images.map(({ id }) => [id, { sharedBytes: 0, containers: 1, children: 0 }])),
      async *load(archive) {
        const { value: first } = await archive[Symbol.asyncIterator]().next();
        // Fail before reading the rest of the archive.
        if (
          Buffer.from(first ?? [])
            .toString()
            .startsWith("refuse")
        ) {
          throw failure("invalid", "not an archive");
        }
        const text = Buffer.from(first ?? []).toString() + (await readText(archive));
        if (text === "broken") throw failure("invalid", "invalid tar header");
        yield "Loaded image: busybox:latest";
        if (text === "half") throw failure("invalid", "unexpected EOF");
        yield "Loaded image: other:1";
      },
      importRoot: async (archive, options) => {
        record("images.importRoot", { ...options, archive: await readText(archive) });
        return ids.image;
      },
      tag: async (reference, target) => {
        record("images.tag", { id: findImage(reference).id, target });
      },
      remove: async (reference, options) => {
        record("images.remove", { id: findImage(reference).id, options });
        return [{ untagged: reference }, { deleted: ids.image }];
      },
    },
    volumes: {
      list: async () => state.volumes,
      listFromPlugins: async () => ({ volumes: [], warnings: [] }),
      get: async (name) => {
        const found = state.volumes.find((volume) => volume.name === name);
        if (found === undefined) throw failure("not-found", `get ${name}: no such volume`);
        return found;
      },
      create: async (driver, spec) => {
        validateVolume(driver, spec);
        requireLocalDriver(driver, spec.name);
        record("volumes.create", spec);
        return aVolume(spec.name, spec);
      },
      remove: async (name, force) => {
        record("volumes.remove", { name, force });
      },
      prune: async (names) => {
        record("volumes.prune", names);
        return { removed: names, bytes: 5 };
      },
      diskUsageBytes: async () => 4_096,
    },
  };
}

async function readText(body: AsyncIterable<Uint8Array>): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}
