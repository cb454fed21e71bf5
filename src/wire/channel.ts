/**
 * A bidirectional connection for typed messages. Real channels are implemented in io/, and
 * simulated ones in sim/.
 */
export interface Channel<Out, In> {
  /**
   * Queues a message. The message is dropped if the channel is closed. If the peer does not read,
   * the channel closes.
   */
  send(message: Out): void;
  /** Sets the only receiver. Messages that arrived earlier are delivered to it in order. */
  onMessage(receive: (message: In) => void): void;
  /** Registers a callback that is called once, even if the channel is already closed. */
  onClose(closed: (reason: string) => void): void;
  close(reason: string): void;
}
