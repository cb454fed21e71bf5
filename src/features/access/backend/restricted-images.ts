/** Restricts a user to the images of this manager that have a name of the user's stacks. */
import type { Backend } from "../../../backend/backend.ts";
import type { ArchiveGuard, ImageBackend, RemovedImage } from "../../../backend/images.ts";
import type { RegistryBackend } from "../../../backend/registry.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Image } from "../../../model/image.ts";
import type { RegistryCredentials } from "../../../model/registry.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import { isShortImageId, isSourceTag } from "../../../specs/image/retention.ts";
import type { View } from "../../../store/types.ts";
import {
  type ImageViewer,
  ownsImageName,
  requireBuildGrant,
  requireOwnImageName,
} from "../control/image-names.ts";
import {
  findSelectedName,
  isReservedImageName,
  mayReadImage,
  ownsImage,
  toOwnImage,
} from "../control/image-rights.ts";
import { findImageUser } from "../control/image-users.ts";
import { deny, notFoundError, type UserSpec } from "../model/user.ts";
import { reserveForAdmins } from "./admin-only.ts";
import { type ImageHost, requireRoom, requireShare } from "./image-host.ts";
import { isRegistryToken } from "./registry-tokens.ts";

export interface ImageAccess {
  readonly host: ImageHost;
  /** Returns a password for the built-in registry, or null if the caller has no certificate. */
  readonly issueToken: () => string | null;
}

/** A user's access to the unrestricted backend of this manager. */
export class UserImages {
  readonly user: UserSpec;
  readonly #backend: Backend;
  readonly #view: () => View;
  readonly #access: ImageAccess;

  constructor(backend: Backend, user: UserSpec, view: () => View, access: ImageAccess) {
    this.#backend = backend;
    this.user = user;
    this.#view = view;
    this.#access = access;
  }

  viewer(): ImageViewer {
    const view = this.#view();
    return { user: this.user, view, registryHosts: this.#access.host.listRegistryHosts(view) };
  }

  async list(): Promise<readonly Image[]> {
    const images = await this.#backend.images.list();
    const viewer = this.viewer();
    return images.flatMap((image) => toOwnImage(viewer, image) ?? []);
  }

  /** Returns the image with all of its names, or null if this manager has none. */
  find(reference: string, platform: string | null = null): Promise<Image | null> {
    return this.#backend.images.get(reference, platform).catch((error: unknown) => {
      if (error instanceof ShoalError && error.code === "not-found") return null;
      throw error;
    });
  }

  /** Returns an image that the user may read, and with `isOwn` only one of the user's stacks. */
  async require(reference: string, isOwn: boolean, platform: string | null = null): Promise<Image> {
    const image = await this.find(reference, platform);
    if (image !== null && mayReadImage(this.viewer(), reference, image)) {
      const name = findSelectedName(image, reference);
      if (!isOwn || name === null || ownsImage(this.viewer(), image, name)) return image;
    }
    throw notFoundError(this.user, `No such image: ${reference}`, image !== null);
  }

  ownsName(name: string): boolean {
    return ownsImageName(this.viewer(), name);
  }

  requireName(verb: string, name: string): void {
    requireBuildGrant(this.user, `${verb} images`);
    requireOwnImageName(this.viewer(), verb, name);
  }

  /** Only tagged images count. The others belong to deployments, and the swarm frees them itself. */
  async requireShare(): Promise<void> {
    const { host } = this.#access;
    const tagged = (await this.list()).filter(({ tags }) => tags.length > 0);
    const usedBytes = host.measure(new Set(tagged.map(({ id }) => id)));
    await requireShare(host, this.user, usedBytes, async () => {
      const retained = await this.#backend.listRetainedImages();
      const unused = tagged.filter(({ id }) => !retained.has(id)).flatMap(({ tags }) => tags);
      return unused.length > 0
        ? `remove some with \`docker image rm\`, such as ${unused.slice(0, 3).join(", ")}`
        : say`services or their revisions use all of them; remove a stack that you no longer need and then its images, or let ${command("stack deploy")} build the image, because its images do not count`;
    });
  }

  /** A pipeline replaces its tags all the time, and cannot see the images that have lost theirs. */
  markCollectable(names: readonly string[]): void {
    for (const name of names) this.#access.host.markCollectable(name);
  }

  /** Admits the archive of a load or an import, and adds its names to `admitted`. */
  async guardArchive(verb: string, admitted: string[]): Promise<ArchiveGuard> {
    requireBuildGrant(this.user, `${verb} images`);
    await this.requireShare();
    return {
      requireRoom: (bytes) => requireRoom(this.#access.host, bytes),
      checkNames: (names) => {
        if (names.length === 0) {
          const advice = "give it a name of the form STACK_NAME first";
          throw deny(this.user, "stack", `${verb} an image without a name: ${advice}`);
        }
        for (const name of names) this.requireName(verb, name);
        admitted.push(...names);
      },
    };
  }

  /** The user needs no login for its own names in the built-in registry. */
  selectCredentials(name: string, sent: RegistryCredentials | null): RegistryCredentials | null {
    const { registryHosts } = this.viewer();
    const { domain } = parseReference(name);
    const isReplaceable = sent === null || isRegistryToken(sent.password);
    if (!isReplaceable || !registryHosts.includes(domain) || !this.ownsName(name)) return sent;
    const password = this.#access.issueToken();
    if (password === null) return sent;
    const username = this.user.name;
    return { username, password, identityToken: "", registryToken: "", serverAddress: domain };
  }
}

/** `listUsedIds` returns the images of the user's containers, whose names `docker ps` resolves. */
export function restrictImages(
  { images, listRetainedImages }: Backend,
  own: UserImages,
  listUsedIds: () => Promise<readonly string[]>,
): ImageBackend {
  const { user } = own;
  const requireGrant = (verb: string) => requireBuildGrant(user, `${verb} images`);
  return {
    list: () => own.list(),
    async get(reference, platform) {
      const found = await own.find(reference, platform);
      const isUsed = found !== null && (await listUsedIds()).includes(found.id);
      const image = isUsed ? found : await own.require(reference, false, platform);
      const { parentId: _parent, ...rest } = image;
      const selected = findSelectedName(image, reference);
      const isShown = (name: string) => name === selected || ownsImage(own.viewer(), image, name);
      return { ...rest, tags: image.tags.filter(isShown), digests: image.digests.filter(isShown) };
    },
    async usage() {
      const ids = new Set((await own.list()).map(({ id }) => id));
      return new Map([...(await images.usage())].filter(([id]) => ids.has(id)));
    },
    async history(reference, platform) {
      requireGrant("inspect");
      const { id } = await own.require(reference, false, platform);
      return (await images.history(id, platform)).map((step) => ({
        ...step,
        id: step.id === id ? id : null,
        tags: step.tags.filter((tag) => own.ownsName(tag)),
      }));
    },
    async *save(references, platform) {
      requireGrant("save");
      for (const reference of references) {
        // A repository stands for all of its tags.
        const isRepository = !/[@:][^/]*$|^[0-9a-f]+$/.test(reference) && own.ownsName(reference);
        if (!isRepository) await own.require(reference, true);
      }
      yield* images.save(references, platform);
    },
    async *load(archive, platform, options) {
      const names: string[] = [];
      const guard = await own.guardArchive("load", names);
      for await (const line of images.load(archive, platform, { ...options, guard })) {
        own.markCollectable(names.splice(0));
        yield line;
      }
    },
    async importRoot(archive, options) {
      const names: string[] = [];
      const guard = await own.guardArchive("import", names);
      const id = await images.importRoot(archive, options, guard);
      own.markCollectable(names);
      return id;
    },
    async tag(reference, target) {
      own.requireName("tag", target);
      const { id } = await own.require(reference, false);
      await images.tag(id, target);
      own.markCollectable([target]);
    },
    async remove(reference, { force, platform = null }) {
      requireGrant("remove");
      const image = await own.require(reference, true, platform);
      const names = selectRemovedNames(own, image, reference, force);
      const isLast = image.tags.every((tag) => names.includes(tag) || isSourceTag(tag));
      if (isLast && (await listRetainedImages()).has(image.id)) {
        const subject = findImageUser(own.viewer(), image) ?? "a service or one of its revisions";
        throw failure(
          "conflict",
          `conflict: unable to remove ${reference} (cannot be forced) - ${subject} uses the image`,
        );
      }
      const removed: RemovedImage[] = [];
      for (const name of names) {
        // The removal of a repository's last tag also removes its digests.
        const current = await own.find(name);
        if (current?.id !== image.id || findSelectedName(current, name) === null) continue;
        // An untagged parent may be an admin's. Garbage collection removes the steps of builds.
        removed.push(...(await images.remove(name, { force, prune: false, withSourceTags: true })));
      }
      return removed;
    },
    prune: () =>
      Promise.reject(deny(user, "role admin", "prune images: this requires the role admin")),
  };
}

function selectRemovedNames(
  own: UserImages,
  image: Image,
  reference: string,
  force: boolean,
): readonly string[] {
  const selected = findSelectedName(image, reference);
  if (selected !== null) return [selected];
  const { tags = [], digests = [] } = toOwnImage(own.viewer(), image) ?? {};
  if (tags.length <= 1 || force) return [...tags, ...digests];
  throw failure(
    "conflict",
    `conflict: unable to delete ${reference} (must be forced) - image is referenced in multiple repositories`,
  );
}

export function restrictRegistry({ registry }: Backend, own: UserImages): RegistryBackend {
  const { user } = own;
  /** An image ID is enough to run an image, so those of other stacks stay secret. */
  const requireVisible = (name: string) => {
    const isGuess = name.startsWith("sha256:") && isShortImageId(name);
    if (!isGuess && !isReservedImageName(user, own.viewer().view, name)) return;
    throw notFoundError(user, `No such image: ${name}`, true);
  };
  const restricted: RegistryBackend = {
    ...registry,
    async distribution(name, credentials, ...rest) {
      requireVisible(name);
      return await registry.distribution(name, own.selectCredentials(name, credentials), ...rest);
    },
    async findLocal(name, ...rest) {
      requireVisible(name);
      return await registry.findLocal(name, ...rest);
    },
    async findVolumes(name, credentials, ...rest) {
      requireVisible(name);
      return await registry.findVolumes(name, own.selectCredentials(name, credentials), ...rest);
    },
    async *push(request) {
      const { name, credentials } = request;
      own.requireName("push", name);
      yield* registry.push({ ...request, credentials: own.selectCredentials(name, credentials) });
    },
  };
  const allowed = [
    "distribution",
    "findLocal",
    "findVolumes",
    "push",
    "login",
    "verifyLogin",
  ] as const;
  return reserveForAdmins(user, "images", restricted, allowed);
}
