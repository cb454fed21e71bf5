/** Runs one build on a node for a client, and stores its image on the managers. */

import { command, say } from "../../../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { listLogins } from "../../../manager/control/registry-logins.ts";
import { NoRoom } from "../../../model/disk-reserve.ts";
import type { RegistryLoginSpec } from "../../../model/registry-login.ts";
import { rulesVersion } from "../../../specs/dockerfile/rules.ts";
import { isDigest } from "../../../specs/image/content-store.ts";
import { parseReference } from "../../../specs/image/reference.ts";
import type { View } from "../../../store/types.ts";
import { findBuildNamespace } from "../../access/control/build-namespace.ts";
import { mayUseOwnImage } from "../../access/control/image-rights.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { type Channel, ChannelClosed, fromFailed, RetryableFailure } from "../channel.ts";
import {
  type BuilderRequest,
  chooseBuilder,
  findArchitecture,
  hasOtherBuilder,
  nameNode,
  planHolders,
} from "../control/nodes.ts";
import { checkJob, findCacheScope, mayUseHostNetwork } from "../control/rights.ts";
import { computeImageKey, digestDefinition } from "../digests.ts";
import type {
  BaseImageQuery,
  BaseImageReply,
  BuildJob,
  ClientMessage,
  ImageDefinition,
} from "../model/messages.ts";
import { listOwnBases, toWarning, withoutOwnBases } from "../model/messages.ts";
import { findImages, holdImage, type NodeChannel, type Nodes } from "./holders.ts";
import { receiveMasked } from "./masked-builder.ts";
import { describeBases, type ImageNames, recordLatest } from "./own-bases.ts";

export interface BaseImageHost extends ImageNames {
  /** Returns the names under which this node reaches the built-in registry. */
  listRegistryHosts(view: View): readonly string[];
  /** Pulls an image into this node's store without tagging it, and returns its ID. */
  pullImage(
    image: Pick<BaseImageQuery, "name" | "platform">,
    access: Pick<BuildJob, "credentials"> & { readonly logins: readonly RegistryLoginSpec[] },
    signal: AbortSignal,
  ): Promise<string>;
}

export interface Coordination {
  readonly stack: string;
  /** Null for an admin. */
  readonly user: UserSpec | null;
  readonly job: BuildJob;
  readonly client: Channel<unknown, ClientMessage>;
  readonly nodes: Nodes;
  readonly host: BaseImageHost;
  /** Receives a copy of the text that the client gets. */
  readonly print: (text: string) => void;
}

export async function coordinateBuild(
  build: Coordination,
): Promise<{ readonly imageId: string; readonly isNew: boolean }> {
  const { stack, user, job, client, nodes } = build;
  const { name, definition, lostNodes } = job;
  const { kind } = definition;
  const view = nodes.view();
  checkJob(view, user, stack, job);
  const cacheScope = kind === "build" ? findCacheScope(view, user, stack) : stack;
  const architecture = kind === "files" ? null : findArchitecture(view, user, job);
  const userNamespace = kind === "build" ? findBuildNamespace(view, user, stack) : undefined;
  // Copying files runs no command, so a manager that has to hold them anyway does it.
  const [node] =
    architecture === null
      ? planHolders(view, [nodes.ownId]).candidates.filter(({ id }) => !lostNodes.includes(id))
      : [chooseBuilder(view, { cacheScope, user, architecture, lostNodes, userNamespace })];
  if (node === undefined)
    throw failure("unavailable", say`no manager is ready; see ${command("node ls")}`);
  if (kind === "build") {
    const text = `Building ${name} on node ${nameNode(node)}`;
    await report(build, { type: "notice", text, isStatus: true, node: nameNode(node) });
  }
  // A node of this release gives the warning itself.
  if (userNamespace !== undefined && node.description?.userNamespaces === undefined) {
    const text = `RUN has the host's user IDs, because node ${nameNode(node)} runs an earlier release`;
    await report(build, toWarning(text));
  }
  const target = { stack, architecture };
  const bases = await describeBases(build.host, target, listOwnBases(definition), client.signal);
  const lost = (message: string) =>
    new RetryableFailure(message, { with: "other-node", nodeId: node.id });
  const builder = await nodes.connect(node).catch((error: unknown) => {
    if (!(error instanceof ShoalError)) throw error;
    throw lost(`node ${nameNode(node)} is unreachable: ${errorMessage(error)}`);
  });
  try {
    const built = await buildOn({ ...build, cacheScope, userNamespace }, builder, architecture);
    const signal = AbortSignal.any([client.signal, builder.signal]);
    // If the steps had the same inputs as those of an earlier image, its tasks need not be replaced.
    const resultKey = computeImageKey(stack, `${kind} result`, architecture, built.contentKey);
    const [earlier = null] = job.usesCache ? await findImages(nodes, [resultKey], signal) : [];
    const image = earlier ?? { imageId: built.imageId, holders: [node.id] };
    const { rulesVersion: version = 1 } = built;
    if (kind === "build" && version < rulesVersion) {
      const text = `node ${nameNode(node)} runs an earlier release, whose images can differ from BuildKit's; upgrade it, and the next deployment builds ${name} again`;
      await report(build, toWarning(text));
    }
    // If the swarm loses its copy of a base image, the unchanged source still finds its latest image.
    const toKey = (one: ImageDefinition) =>
      computeImageKey(stack, kind, architecture, digestDefinition(one), version);
    const keyWithoutBases = toKey(withoutOwnBases(definition));
    const keys = [...new Set([toKey(definition), keyWithoutBases, resultKey])];
    await holdImage(nodes, { ...image, name, keys }, [], signal);
    if (bases.length > 0)
      await recordLatest(nodes, { ...image, name }, keyWithoutBases, bases, signal);
    return { imageId: image.imageId, isNew: earlier === null };
  } catch (error) {
    if (error instanceof NoRoom && architecture !== null) {
      const request = { cacheScope, user, architecture, lostNodes, userNamespace };
      if (hasOtherBuilder(nodes.view(), request, node))
        throw lost(`node ${nameNode(node)} has no room: ${error.message}`);
    }
    throw error instanceof ChannelClosed ? lost(error.message) : error;
  } finally {
    builder.close();
  }
}

async function report(
  { client, print }: Coordination,
  message: Extract<ClientMessage, { text: string }>,
): Promise<void> {
  print(message.type === "notice" ? `${message.text}\n` : message.text);
  await client.send(message);
}

async function buildOn(
  build: Coordination & Pick<BuilderRequest, "cacheScope" | "userNamespace">,
  builder: NodeChannel,
  architecture: string | null,
) {
  const { stack, cacheScope, userNamespace, user, job, client } = build;
  const platform = architecture && `linux/${architecture}`;
  const rights = { isAdmin: user === null, allowsHostNetwork: mayUseHostNetwork(user) };
  const hasLowPriority = stackExpires(build.nodes.view(), stack);
  await builder.send({
    type: "build",
    stack,
    cacheScope,
    hasLowPriority,
    userNamespace,
    job,
    platform,
    ...rights,
  });
  // The node receives only data from the client, which therefore cannot speak for the manager.
  const passData = async () => {
    for (;;) await builder.sendData(await client.receiveData());
  };
  passData().catch(() => builder.close());
  client.signal.addEventListener("abort", () => builder.close());
  return await followBuild(build, builder);
}

async function followBuild(build: Coordination, builder: NodeChannel) {
  const messages = receiveMasked(builder, build.job);
  for (;;) {
    const { value: message } = await messages.next();
    switch (message.type) {
      case "output":
      case "notice":
        await report(build, message);
        break;
      case "list":
      case "send":
        await build.client.send(message);
        break;
      case "base-image":
        await builder.send(await describeBaseImage(build, message, builder.signal));
        break;
      case "failed":
        throw fromFailed(message);
      default:
        if (message.type === "built" && isDigest(message.imageId)) return message;
        throw failure("internal", "the node that builds sent an unexpected message");
    }
  }
}

export async function describeBaseImage(
  { stack, user, job, nodes, host }: Omit<Coordination, "client" | "print">,
  query: BaseImageQuery,
  signal: AbortSignal,
): Promise<BaseImageReply> {
  const { name, platform, isRelayed } = query;
  const { domain } = parseReference(name);
  const registryHosts = host.listRegistryHosts(nodes.view());
  const mayUseOwn =
    user === null || mayUseOwnImage({ user, view: nodes.view(), registryHosts }, name);
  const refusal = failure("forbidden", `base image ${name}: it belongs to another stack`);
  // A node that has pulled the image would hand it out without asking the registry.
  if (!mayUseOwn && registryHosts.includes(domain)) throw refusal;
  const logins = listLogins(nodes.view(), [stack], domain.toLowerCase());
  const reply = { type: "base-image", mayUseOwn, logins: [] } as const;
  if (isRelayed) {
    const access = { credentials: job.credentials, logins };
    return { ...reply, imageId: await host.pullImage(query, access, signal) };
  }
  const found = await host.findImage(name, platform, signal);
  const isOwn = found?.isOwn === true;
  if (isOwn && !mayUseOwn) throw refusal;
  if (found !== null && (isOwn || !job.alwaysPull)) return { ...reply, imageId: found.id };
  const specs = logins.map(({ host, stack, source }) => ({ host, stack, source }));
  return { ...reply, imageId: null, logins: specs };
}
