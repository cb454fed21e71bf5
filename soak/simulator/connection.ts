/** A connection in memory that an HTTP agent can keep alive. It has no timers and no backpressure. */
import { Duplex } from "node:stream";

/** Returns the two ends of a new connection. */
export function createConnection(): readonly [Duplex, Duplex] {
  const [first, second] = [new ConnectionEnd(), new ConnectionEnd()];
  first.peer = second;
  second.peer = first;
  return [first, second];
}

class ConnectionEnd extends Duplex {
  peer: Duplex | null = null;

  override _read(): void {}

  override _writev(writes: { chunk: Buffer }[], done: () => void): void {
    this.#send(Buffer.concat(writes.map(({ chunk }) => chunk)));
    done();
  }

  override _final(done: () => void): void {
    this.#send(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#send(null);
    done(error);
  }

  /** As with a socket, the peer never receives data during the call that sends it. */
  #send(chunk: Buffer | null): void {
    const { peer } = this;
    if (chunk === null) this.peer = null;
    process.nextTick(() => peer?.push(chunk));
  }

  // The agent and the client call these methods of a socket.
  setKeepAlive(): void {}
  setNoDelay(): this {
    return this;
  }
  setTimeout(): void {}
  ref(): void {}
  unref(): void {}
}
