/**
 * Detects the key sequence that detaches a terminal from a container and leaves it running. See
 * pkg/stdin and term.EscapeProxy in moby.
 */
import { failure } from "../lib/errors.ts";

/** The default sequence is ctrl-p, ctrl-q. */
const defaultKeys = Uint8Array.of(16, 17);
const controlKeys = "@abcdefghijklmnopqrstuvwxyz[\\]^_";

/**
 * Parses a sequence such as `ctrl-p,ctrl-q` into bytes. An empty string selects the default. Throws
 * ShoalError("invalid") with Docker's message.
 */
export function parseDetachKeys(text: string): Uint8Array {
  if (text === "") return defaultKeys;
  return Uint8Array.from(text.split(","), (key) => {
    const control = /^ctrl-(.)$/.exec(key)?.[1];
    const code = control === undefined ? -1 : controlKeys.indexOf(control);
    if (code >= 0) return code;
    if (key === "DEL") return 127;
    if (key.length === 1 && key.charCodeAt(0) < 128) return key.charCodeAt(0);
    throw failure("invalid", `Invalid detach keys (${text}) provided`);
  });
}

/**
 * Creates an input filter that returns the bytes to pass to the process and whether the detach
 * sequence was typed. A partial match is held back until more input arrives.
 */
export function detachFilter(
  keys: Uint8Array,
): (input: Uint8Array) => { readonly passed: Uint8Array; readonly detached: boolean } {
  /** The prefix of the sequence that has been typed so far. */
  let pending: number[] = [];
  return (input) => {
    const passed: number[] = [];
    for (const byte of input) {
      pending.push(byte);
      while (pending.some((pendingByte, index) => pendingByte !== keys[index]))
        passed.push(pending.shift() ?? byte);
      if (pending.length === keys.length) {
        pending = [];
        return { passed: Uint8Array.from(passed), detached: true };
      }
    }
    return { passed: Uint8Array.from(passed), detached: false };
  };
}
