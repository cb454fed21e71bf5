/** The backend operations for registries. Image resolution falls back to the swarm's own images. */

import type { RegistryBackend } from "../../backend/registry.ts";
import { resolveLogin } from "../../image/registry-client/logins.ts";
import { PushTarget } from "../../image/registry-client/push-target.ts";
import { Repository } from "../../image/registry-client/repository.ts";
import { searchRegistry } from "../../image/registry-client/search.ts";
import { present } from "../../lib/assert.ts";
import { failure } from "../../lib/errors.ts";
import { isDigest } from "../../specs/image/content-store.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  parseRegistryDomain,
  type Reference,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import { findLocalImage, type ImageResolverOptions, resolveImage } from "./image-resolver.ts";
import { createVolumeLookup } from "./image-volumes.ts";

export function createRegistryBackend(
  dependencies: ImageResolverOptions & { readonly images: ImageStore },
): RegistryBackend {
  const { client, images } = dependencies;
  const lookUpVolumes = createVolumeLookup(dependencies);
  return {
    async *pull({ name, tag, credentials, ...options }) {
      const reference = buildReference(name, tag);
      const repository = new Repository(client, reference, credentials, images);
      const tags =
        reference.tag === null && reference.digest === null
          ? await repository.tags(options.signal)
          : [null];
      for (const listedTag of tags) {
        const taggedReference = listedTag === null ? reference : { ...reference, tag: listedTag };
        yield* images.pull(familiarReference(taggedReference), repository, {
          ...options,
          verifiesDigest: true,
        });
      }
    },
    async *push({ name, tag, credentials, signal }) {
      const reference = buildReference(name, tag);
      if (reference.digest !== null) throw failure("invalid", "cannot push a digest reference");
      const target = new PushTarget(client, reference, credentials);
      yield* images.push(familiarReference(reference), target, signal);
    },
    async distribution(name, credentials, signal, findLogins) {
      const reference = withDefaultTag(buildReference(name, null));
      images.collection.reserve(familiarReference(reference));
      return await resolveImage(dependencies, reference, credentials, signal, findLogins);
    },
    async findLocal(name, scope, signal) {
      const reference = withDefaultTag(buildReference(name, null));
      images.collection.reserve(familiarReference(reference));
      return await findLocalImage(dependencies, reference, scope, signal);
    },
    async findVolumes(name, credentials, signal, findLogins) {
      const reference = withDefaultTag(buildReference(name, null));
      const logins = { credentials, findLogins: () => findLogins(reference.domain), signal };
      return await lookUpVolumes(reference, logins);
    },
    download: async (url, signal) => (await client.downloader.open(url, signal)).body,
    login: (credentials, signal) =>
      client.login(parseRegistryDomain(credentials.serverAddress), credentials, signal),
    async verifyLogin(login, signal) {
      const credentials = present(await resolveLogin(login, signal), "valid credentials");
      await client.login(login.host, credentials, signal);
    },
    search: (term, limit, credentials, signal) =>
      searchRegistry(client, term, limit, credentials, signal),
  };
}

function buildReference(name: string, tag: string | null): Reference {
  const reference = parseReference(name);
  if (reference.domain === "docker.io" && reference.path === "library/scratch") {
    throw failure("forbidden", "'scratch' is a reserved name");
  }
  if (tag === null) return reference;
  // Parse the name again with the tag, so that the tag is validated too.
  const separator = isDigest(tag) ? "@" : ":";
  return parseReference(`${familiarName(reference)}${separator}${tag}`);
}
