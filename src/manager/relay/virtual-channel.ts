/**
 * A Channel without its own connection. Its owner delivers incoming messages and transports
 * outgoing ones.
 */
import type { Channel } from "../../wire/channel.ts";

export class VirtualChannel<Out, In> implements Channel<Out, In> {
  readonly #owner: Pick<Channel<Out, In>, "send" | "close">;
  #receive: ((message: In) => void) | null = null;
  #pendingMessages: In[] = [];
  #onClosed: ((reason: string) => void) | null = null;
  #closeReason: string | null = null;

  constructor(owner: Pick<Channel<Out, In>, "send" | "close">) {
    this.#owner = owner;
  }

  send(message: Out): void {
    if (this.#closeReason === null) this.#owner.send(message);
  }

  onMessage(receive: (message: In) => void): void {
    this.#receive = receive;
    for (const message of this.#pendingMessages.splice(0)) this.deliver(message);
  }

  onClose(listener: (reason: string) => void): void {
    this.#onClosed = listener;
    if (this.#closeReason !== null) listener(this.#closeReason);
  }

  close(reason: string): void {
    if (this.#closeReason !== null) return;
    this.#closeReason = reason;
    this.#owner.close(reason);
    this.#onClosed?.(reason);
  }

  /** Called by the owner when a message arrives. */
  deliver(message: In): void {
    if (this.#closeReason !== null) return;
    if (this.#receive === null) this.#pendingMessages.push(message);
    else this.#receive(message);
  }

  /** Called by the owner when the other end has closed. */
  end(reason: string): void {
    if (this.#closeReason !== null) return;
    this.#closeReason = reason;
    this.#onClosed?.(reason);
  }
}

/** Creates two connected channel ends in one process. */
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
