/** The part of the Backend that registries answer, and this node's own images where none does. */
import type { RegistryBackend } from "../../backend/registry.ts";
import { isDigest } from "../../image/format/content-store.ts";
import type { ImageStore } from "../../image/format/image-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  parseRegistryDomain,
  type Reference,
  withDefaultTag,
} from "../../image/format/reference.ts";
import { PushTarget } from "../../image/registry-client/push-target.ts";
import { Repository } from "../../image/registry-client/repository.ts";
import { searchRegistry } from "../../image/registry-client/search.ts";
import { failure } from "../../lib/errors.ts";
import { type ImageResolverOptions, resolveImage } from "./image-resolver.ts";

export function createRegistryBackend(
  parts: ImageResolverOptions & { readonly images: ImageStore },
): RegistryBackend {
  const { client, images } = parts;
  return {
    async *pull({ name, tag, credentials, ...options }) {
      const reference = referenceOf(name, tag);
      const repository = new Repository(client, reference, credentials, images);
      const tags =
        reference.tag === null && reference.digest === null
          ? await repository.tags(options.signal)
          : [null];
      for (const one of tags) {
        const wanted = one === null ? reference : { ...reference, tag: one };
        yield* images.pull(familiarReference(wanted), repository, {
          ...options,
          verifiesDigest: true,
        });
      }
    },
    async *push({ name, tag, credentials, signal }) {
      const reference = referenceOf(name, tag);
      if (reference.digest !== null) throw failure("invalid", "cannot push a digest reference");
      const target = new PushTarget(client, reference, credentials);
      yield* images.push(familiarReference(reference), target, signal);
    },
    distribution: async (name, credentials, signal) =>
      await resolveImage(parts, withDefaultTag(referenceOf(name, null)), credentials, signal),
    download: async (url, signal) => (await client.downloader.open(url, signal)).body,
    login: (credentials, signal) =>
      client.login(parseRegistryDomain(credentials.serverAddress), credentials, signal),
    search: (term, limit, credentials, signal) =>
      searchRegistry(client, term, limit, credentials, signal),
  };
}

function referenceOf(name: string, tag: string | null): Reference {
  const reference = parseReference(name);
  if (reference.domain === "docker.io" && reference.path === "library/scratch") {
    throw failure("forbidden", "'scratch' is a reserved name");
  }
  if (tag === null) return reference;
  // Parsed together, so that the tag is checked, too.
  const separator = isDigest(tag) ? "@" : ":";
  return parseReference(`${familiarName(reference)}${separator}${tag}`);
}
