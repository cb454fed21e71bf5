/** Serves a manager's request to find, hold or build an image on this node, or to read its build logs. */

import type { Duplex } from "node:stream";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { toSourceTag } from "../../../specs/image/retention.ts";
import { Channel, toFailed } from "../channel.ts";
import type { IndexedImage, NodeReply } from "../model/messages.ts";
import type { BuildLogs } from "./build-logs.ts";
import { storeCopy, surveyStore } from "./copies.ts";
import { fetchImage } from "./images.ts";
import { type JobOptions, type ManagerChannel, runJob } from "./run-job.ts";

interface ServeOptions extends JobOptions {
  readonly buildLogs: BuildLogs;
  readonly log: Log;
}

/** Never rejects. Closing the connection cancels the request. */
export async function serveManager(options: ServeOptions, connection: Duplex): Promise<void> {
  const channel: ManagerChannel = new Channel(connection, connection, "the manager", options.clock);
  try {
    const reply = await handle(options, channel);
    await channel.send(reply);
    // The heartbeats tell the manager that this node is alive while others fetch the image.
    if (reply.type === "built") await channel.receive().catch(() => {});
  } catch (error) {
    if (!(error instanceof ShoalError) && !channel.signal.aborted)
      options.log.error({ error }, "a request for a built image failed unexpectedly");
    await channel.send(toFailed(error));
  } finally {
    channel.close();
  }
}

async function handle(options: ServeOptions, channel: ManagerChannel): Promise<NodeReply> {
  const { images } = options;
  const request = await channel.receiveMessage();
  switch (request.type) {
    case "find": {
      const found = request.keys.map((key) => findByKey(images, key));
      for (const image of request.onlyReads ? [] : found)
        if (image !== null) images.collection.reserve(image.id);
      return { type: "found", images: found };
    }
    case "hold": {
      const { imageId, keys, keyTimes = {} } = request;
      await fetchImage(options, request, channel.signal);
      await images.collection.addSourceKeys(imageId, keys, false);
      for (const [key, time] of Object.entries(keyTimes))
        await images.collection.setTagTime(imageId, toSourceTag(key), time);
      return { type: "held" };
    }
    case "survey":
      return { type: "surveyed", images: await surveyStore(images, request.references) };
    case "copy":
      await storeCopy(options, request, channel.signal);
      return { type: "held" };
    case "build":
      return await runJob(options, channel, request);
    case "builds":
      return { type: "builds", builds: await options.buildLogs.read(request.stack, request.id) };
    default:
      throw failure("invalid", "the manager sent an unknown request; upgrade this node");
  }
}

function findByKey(images: ServeOptions["images"], key: string): IndexedImage | null {
  const tag = toSourceTag(key);
  const image = images.find(tag);
  if (image === null) return null;
  const keyTime = image.tagTimes?.[tag];
  return {
    id: image.id,
    createdAt: image.createdAt ?? 0,
    ...(keyTime !== undefined && { keyTime }),
  };
}
