/**
 * Resolves image names on the managers. A node queries the manager that it is connected to, which
 * queries the others. Connecting from every node to every manager would take longer than starting
 * the task that needs the image.
 */

import { abortable } from "../../lib/abortable.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Channel } from "../../wire/channel.ts";
import type { NamedImage, ToAgent, ToManager } from "../../wire/session.ts";

/** Looks up an image on the managers by name and platform. Returns null if no manager has it. */
export type FindImage = (
  name: string,
  platform: string,
  signal: AbortSignal,
) => Promise<NamedImage | null>;

type NodeChannel = Channel<ToManager, ToAgent>;
type LeaderChannel = Channel<ToAgent, ToManager>;
type LookupResult = NamedImage | null | "closed";

/** The node's side of image name lookups. */
export class ImageNameClient {
  readonly #fallbackLookup: FindImage;
  /**
   * Sends a lookup over the open session. Null if there is no session or the leader does not
   * support lookups.
   */
  #sendLookup: ((name: string, platform: string) => Promise<LookupResult>) | null = null;

  /**
   * `fallbackLookup` is used while there is no session, and if the leader runs an earlier release.
   */
  constructor(fallbackLookup: FindImage) {
    this.#fallbackLookup = fallbackLookup;
  }

  async find(name: string, platform: string, signal: AbortSignal): Promise<NamedImage | null> {
    const result =
      this.#sendLookup === null
        ? "closed"
        : await abortable(this.#sendLookup(name, platform), signal);
    return result === "closed" ? await this.#fallbackLookup(name, platform, signal) : result;
  }

  /** Wraps a session channel for the agent. Lookup responses are handled here and not passed on. */
  wrapChannel(channel: NodeChannel): NodeChannel {
    const pendingLookups = new Map<number, (result: LookupResult) => void>();
    let sequence = 0;
    const sendLookup = (name: string, platform: string) =>
      new Promise<LookupResult>((resolve) => {
        sequence += 1;
        pendingLookups.set(sequence, resolve);
        channel.send({ kind: "find-image", sequence, name, platform });
      });
    return {
      ...channel,
      onMessage: (receive) =>
        channel.onMessage((message) => {
          if (message.kind === "welcome" && message.findsImages === true)
            this.#sendLookup = sendLookup;
          if (message.kind !== "image-found") return receive(message);
          pendingLookups.get(message.sequence)?.(message.image);
          pendingLookups.delete(message.sequence);
        }),
      onClose: (onClosed) =>
        channel.onClose((reason) => {
          if (this.#sendLookup === sendLookup) this.#sendLookup = null;
          for (const resolve of pendingLookups.values()) resolve("closed");
          onClosed(reason);
        }),
    };
  }
}

/** The manager's side of image name lookups. */
export class ImageNameServer {
  readonly #find: FindImage;
  readonly #log: Log;
  /**
   * The searches in flight. They are shared, because the nodes of a service send their requests at
   * the same time.
   */
  readonly #searches = new Map<string, Promise<NamedImage | null>>();

  constructor(find: FindImage, log: Log) {
    this.#find = find;
    this.#log = log;
  }

  /**
   * Wraps a session channel for the dispatcher. Lookup requests are handled here and not passed on.
   */
  wrapChannel(channel: LeaderChannel): LeaderChannel {
    return {
      ...channel,
      send: (message) =>
        channel.send(message.kind === "welcome" ? { ...message, findsImages: true } : message),
      onMessage: (receive) =>
        channel.onMessage((message) => {
          // Pass on everything else, including null. The dispatcher rejects invalid messages.
          if (message?.kind !== "find-image") return receive(message);
          const { sequence, name, platform } = message;
          if (typeof name !== "string" || typeof platform !== "string") {
            return channel.close("find-image: the name and the platform must be strings");
          }
          void this.#search(name, platform).then((image) =>
            channel.send({ kind: "image-found", sequence, image }),
          );
        }),
    };
  }

  #search(name: string, platform: string): Promise<NamedImage | null> {
    const key = JSON.stringify([name, platform]);
    const search =
      this.#searches.get(key) ??
      this.#find(name, platform, new AbortController().signal)
        .catch((error: unknown) => {
          this.#log.warn(
            { image: name, error: errorMessage(error) },
            "looking for an image failed",
          );
          return null;
        })
        .finally(() => this.#searches.delete(key));
    this.#searches.set(key, search);
    return search;
  }
}
