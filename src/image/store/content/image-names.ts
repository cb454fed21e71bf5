/**
 * Which image a name stands for on the managers. A node asks the manager that it is connected to, which asks the others:
 * a connection from every node to every manager would cost more than the start of the task that needs the image.
 */

import { messageOf } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Channel } from "../../../wire/channel.ts";
import type { NamedImage, ToAgent, ToManager } from "../../../wire/session.ts";
import { abortable } from "./abortable.ts";

/** The image that the managers have by a name, for a platform. Null: none has one. */
export type FindImage = (
  name: string,
  platform: string,
  signal: AbortSignal,
) => Promise<NamedImage | null>;

type NodeEnd = Channel<ToManager, ToAgent>;
type LeaderEnd = Channel<ToAgent, ToManager>;
type Answer = NamedImage | null | "closed";

/** A node's questions. */
export class ImageNameClient {
  readonly #withoutSession: FindImage;
  /** Asks over the session that is open, if its leader answers such questions. */
  #ask: ((name: string, platform: string) => Promise<Answer>) | null = null;

  /** `withoutSession` is for the time between two sessions, and for leaders of earlier releases. */
  constructor(withoutSession: FindImage) {
    this.#withoutSession = withoutSession;
  }

  async find(name: string, platform: string, signal: AbortSignal): Promise<NamedImage | null> {
    const answer =
      this.#ask === null ? "closed" : await abortable(this.#ask(name, platform), signal);
    return answer === "closed" ? await this.#withoutSession(name, platform, signal) : answer;
  }

  /** The channel for the agent, which does not see these answers. */
  share(channel: NodeEnd): NodeEnd {
    const waiting = new Map<number, (answer: Answer) => void>();
    let sequence = 0;
    const ask = (name: string, platform: string) =>
      new Promise<Answer>((resolve) => {
        sequence += 1;
        waiting.set(sequence, resolve);
        channel.send({ kind: "find-image", sequence, name, platform });
      });
    return {
      ...channel,
      onMessage: (receive) =>
        channel.onMessage((message) => {
          if (message.kind === "welcome" && message.findsImages === true) this.#ask = ask;
          if (message.kind !== "image-found") return receive(message);
          waiting.get(message.sequence)?.(message.image);
          waiting.delete(message.sequence);
        }),
      onClose: (closed) =>
        channel.onClose((reason) => {
          if (this.#ask === ask) this.#ask = null;
          for (const resolve of waiting.values()) resolve("closed");
          closed(reason);
        }),
    };
  }
}

/** A manager's answers. */
export class ImageNameServer {
  readonly #find: FindImage;
  readonly #log: Log;
  /** Searches that are under way: the nodes of one service ask at the same time. */
  readonly #searches = new Map<string, Promise<NamedImage | null>>();

  constructor(find: FindImage, log: Log) {
    this.#find = find;
    this.#log = log;
  }

  /** The channel for the dispatcher, which does not see these questions. */
  share(channel: LeaderEnd): LeaderEnd {
    return {
      ...channel,
      send: (message) =>
        channel.send(message.kind === "welcome" ? { ...message, findsImages: true } : message),
      onMessage: (receive) =>
        channel.onMessage((message) => {
          // The dispatcher refuses what is no message, null too.
          if (message?.kind !== "find-image") return receive(message);
          const { sequence, name, platform } = message;
          if (typeof name !== "string" || typeof platform !== "string") {
            return channel.close("find-image: the name and the platform are strings");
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
          this.#log.warn({ image: name, error: messageOf(error) }, "looking for an image failed");
          return null;
        })
        .finally(() => this.#searches.delete(key));
    this.#searches.set(key, search);
    return search;
  }
}
