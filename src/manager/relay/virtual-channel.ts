/** A Channel without a connection of its own: its owner delivers messages to it and carries away what it sends. */
import type { Channel } from "../../wire/channel.ts";

export class VirtualChannel<Out, In> implements Channel<Out, In> {
  readonly #owner: Pick<Channel<Out, In>, "send" | "close">;
  #receive: ((message: In) => void) | null = null;
  #waiting: In[] = [];
  #onClosed: ((reason: string) => void) | null = null;
  #closedFor: string | null = null;

  constructor(owner: Pick<Channel<Out, In>, "send" | "close">) {
    this.#owner = owner;
  }

  send(message: Out): void {
    if (this.#closedFor === null) this.#owner.send(message);
  }

  onMessage(receive: (message: In) => void): void {
    this.#receive = receive;
    for (const message of this.#waiting.splice(0)) this.deliver(message);
  }

  onClose(closed: (reason: string) => void): void {
    this.#onClosed = closed;
    if (this.#closedFor !== null) closed(this.#closedFor);
  }

  close(reason: string): void {
    if (this.#closedFor !== null) return;
    this.#closedFor = reason;
    this.#owner.close(reason);
    this.#onClosed?.(reason);
  }

  /** For the owner: a message arrived. */
  deliver(message: In): void {
    if (this.#closedFor !== null) return;
    if (this.#receive === null) this.#waiting.push(message);
    else this.#receive(message);
  }

  /** For the owner: the other end is gone. */
  end(reason: string): void {
    if (this.#closedFor !== null) return;
    this.#closedFor = reason;
    this.#onClosed?.(reason);
  }
}

/** Two connected ends in one process. */
export function channelPair<A, B>(): readonly [Channel<A, B>, Channel<B, A>] {
  const first: VirtualChannel<A, B> = new VirtualChannel({
    send: (message) => second.deliver(message),
    close: (reason) => second.end(reason),
  });
  const second: VirtualChannel<B, A> = new VirtualChannel({
    send: (message) => first.deliver(message),
    close: (reason) => first.end(reason),
  });
  return [first, second];
}
