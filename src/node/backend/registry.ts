/** The part of the Backend that registries answer, and this node's own images where none does. */
import type { RegistryBackend } from "../../api/registry-backend.ts";
import { isDigest } from "../../image/content-store.ts";
import type { ImageStore } from "../../image/image-store.ts";
import {
  domainOfAddress,
  familiar,
  familiarName,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../image/reference.ts";
import type { RegistryClient } from "../../io/registry/client.ts";
import { distributionOf } from "../../io/registry/distribution.ts";
import { PushTarget } from "../../io/registry/push-target.ts";
import { Repository } from "../../io/registry/repository.ts";
import { searchRegistry } from "../../io/registry/search.ts";
import { failure } from "../../lib/errors.ts";
import type { PinnedImage } from "../../manager/control/pinned-images.ts";
import type { Image } from "../../model/image.ts";
import type { Distribution } from "../../model/registry.ts";

/** Media type of what no registry has described. */
const pinnedType = "application/vnd.docker.distribution.manifest.v2+json";
/** How long a registry may take to say what a name stands for, when an image of that name is here, too. */
const distributionMs = 3_000;
/** How long a registry may take when no other one has the image: the command that creates a service waits for it. */
const onlyDistributionMs = 15_000;

/** `pinned` tells what the swarm's services have of a name and tag. */
export function createRegistryBackend(
  client: RegistryClient,
  images: ImageStore,
  pinned: (name: string) => PinnedImage | null,
): RegistryBackend {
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
        yield* images.pull(familiar(wanted), repository, { ...options, verifiesDigest: true });
      }
    },
    async *push({ name, tag, credentials, signal }) {
      const reference = referenceOf(name, tag);
      if (reference.digest !== null) throw failure("invalid", "cannot push a digest reference");
      const target = new PushTarget(client, reference, credentials);
      yield* images.push(familiar(reference), target, signal);
    },
    async distribution(name, credentials, signal) {
      const reference = withDefaultTag(referenceOf(name, null));
      const own = images.find(familiar(reference));
      if (own !== null && client.isAway(reference.domain)) return ownDistribution(own, reference);
      const repository = new Repository(client, reference, credentials, images);
      const late = AbortSignal.timeout(own === null ? onlyDistributionMs : distributionMs);
      const either = AbortSignal.any([signal, late]);
      try {
        return await distributionOf(repository, reference.digest ?? reference.tag ?? "", either);
      } catch (error) {
        signal.throwIfAborted();
        if (late.aborted) client.wasSilent(reference.domain);
        if (own !== null) return ownDistribution(own, reference);
        const used = reference.digest === null ? pinned(familiar(reference)) : null;
        if (used !== null) return distributionOfService(used);
        if (!late.aborted) throw error;
        throw failure("unavailable", `${reference.domain} did not answer in time`, error);
      }
    },
    login: (credentials, signal) =>
      client.login(domainOfAddress(credentials.serverAddress), credentials, signal),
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

/** An image that no registry knows is pinned by its id: every node that has it, however it came, knows that. */
function ownDistribution(image: Image, reference: Reference): Distribution {
  const prefix = `${familiarName(reference)}@`;
  const known = image.digests.find((name) => name.startsWith(prefix))?.slice(prefix.length);
  const { os, architecture, variant } = image;
  return {
    descriptor: {
      mediaType: pinnedType,
      digest: known ?? image.id,
      size: 0,
    },
    platforms: [{ os: os || "linux", architecture, variant }],
  };
}

/** An image that came to one manager only is known to the others by the services that use it. */
function distributionOfService({ digest, platforms }: PinnedImage): Distribution {
  return {
    descriptor: { mediaType: pinnedType, digest, size: 0 },
    platforms: platforms.map((platform) => ({ ...platform, variant: "" })),
  };
}
