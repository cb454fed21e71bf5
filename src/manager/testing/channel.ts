/** A channel for tests, which delivers messages synchronously and in order. */
import type { Channel } from "../../wire/channel.ts";

export interface TestChannelPair<Out, In> {
  /** The end under test. */
  readonly channel: Channel<Out, In>;
  /** Messages that the end under test sent. */
  readonly sent: Out[];
  /** Delivers a message to the end under test. */
  deliver(message: In): void;
  /** Simulates the other end closing the connection. */
  hangUp(): void;
  /** Returns the close reason, or null if the channel is open. */
  closed(): string | null;
}

export function createTestChannel<Out, In>(): TestChannelPair<Out, In> {
  const sent: Out[] = [];
  const buffered: In[] = [];
  let receive: ((message: In) => void) | null = null;
  const observers: ((reason: string) => void)[] = [];
  let reason: string | null = null;
  const close = (closeReason: string): void => {
    if (reason !== null) return;
    reason = closeReason;
    for (const observer of observers.splice(0)) observer(closeReason);
  };
  return {
    sent,
    channel: {
      send(message) {
        if (reason === null) sent.push(message);
      },
      onMessage(receiver) {
        receive = receiver;
        for (const message of buffered.splice(0)) receiver(message);
      },
      onClose(observer) {
        if (reason === null) observers.push(observer);
        else observer(reason);
      },
      close,
    },
    deliver(message) {
      if (reason !== null) return;
      if (receive === null) buffered.push(message);
      else receive(message);
    },
    hangUp: () => close("the peer hung up"),
    closed: () => reason,
  };
}
