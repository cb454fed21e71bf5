/**
 * The engine's interface to the native core, consisting of calls and events. io/native/client.ts
 * implements it over the core's socket.
 */
import type { Duplex } from "node:stream";
import { type ErrorCode, ShoalError } from "../lib/errors.ts";
import type {
  NativeCall,
  NativeEvent,
  NativeFailure,
  NativeRequest,
  NativeResults,
} from "./native.ts";

/** The fields of a call, without its name and request ID. */
export type NativeArguments<C extends NativeCall> = Omit<
  Extract<NativeRequest, { readonly call: C }>,
  "id" | "call"
>;

/** Calls whose connection becomes a stream. */
export type NativeStreamCall = "attach" | "exec" | "unpack" | "diff" | "export";

export interface NativeCore {
  /**
   * Sends a call to the core. Rejects with NativeError if the core returns an error. Rejects with
   * ShoalError("unavailable") if the core is down or disconnects before responding, in which case
   * the call may have been executed.
   */
  call<C extends NativeCall>(call: C, fields: NativeArguments<C>): Promise<NativeResults[C]>;
  /**
   * Sends a call on a dedicated connection, which becomes the stream after the response. Write
   * input to the stream, close the input with `end()`, and read the output from it.
   */
  stream<C extends NativeStreamCall>(
    call: C,
    fields: NativeArguments<C>,
  ): Promise<{ readonly value: NativeResults[C]; readonly stream: Duplex }>;
  readonly connected: boolean;
  /**
   * The number of connections established so far. An increase means that the core has crashed and
   * restarted.
   */
  readonly connectionCount: number;
  /**
   * Subscribes to events, which arrive in order. Exit events are repeated on each new connection
   * until the container is deleted. Returns a function that unsubscribes.
   */
  onEvent(listener: (event: NativeEvent) => void): () => void;
  /**
   * Calls `listener` on each new connection, and also soon after subscribing if the core is already
   * connected.
   */
  onConnected(listener: () => void): () => void;
}

/** An error that the native core returned, with the core's own error code. */
export class NativeError extends ShoalError {
  readonly nativeCode: NativeFailure["code"];
  readonly errno: number | null;
  /** The core's message without the engine's prefix, for showing to users. */
  readonly reason: string;
  constructor(operation: string, failure: NativeFailure) {
    const reason = `${failure.doing}: ${failure.message}`;
    super(errorCodeByNativeCode[failure.code], `${operation}: ${reason}`);
    this.reason = reason;
    this.nativeCode = failure.code;
    this.errno = failure.errno;
  }
}

/** Returns true if `error` is a NativeError with the given code. */
export function isNativeError(error: unknown, code: NativeFailure["code"]): boolean {
  return error instanceof NativeError && error.nativeCode === code;
}

const errorCodeByNativeCode: Readonly<Record<NativeFailure["code"], ErrorCode>> = {
  "not-found": "not-found",
  "already-exists": "conflict",
  invalid: "invalid",
  conflict: "conflict",
  full: "unavailable",
  system: "internal",
};
