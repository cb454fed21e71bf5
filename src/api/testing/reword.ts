/** Rewords every message of the API, to show that no decision depends on its words. */
import type { ServerResponse } from "node:http";

const messageFields =
  "message|Message|Summary|Error|Advice|Cause|Reason|Err|Details|Notice|Remedy|Warning|VolumeAdvice|RestoreError";
const fieldPattern = new RegExp(`("(?:${messageFields})":")((?:[^"\\\\]|\\\\.)*)`, "g");

/** Rotates the letters by 13 places, which keeps the length of a response. */
export function rewordText(text: string): string {
  return text.replace(/\\u....|\\.|[a-z]/gi, (match) => {
    if (match.length > 1) return match;
    const shift = match.toLowerCase() < "n" ? 13 : -13;
    return String.fromCharCode(match.charCodeAt(0) + shift);
  });
}

export function rewordJson(json: string): string {
  return json.replace(fieldPattern, (_match, key: string, text: string) => key + rewordText(text));
}

/** Rewords the JSON that is written to the response from now on. */
export function rewordResponse(response: ServerResponse): void {
  const convert = (chunk: unknown) => {
    if (typeof chunk === "string") return rewordJson(chunk);
    if (!(chunk instanceof Uint8Array)) return chunk;
    return Buffer.from(rewordJson(Buffer.from(chunk).toString("latin1")), "latin1");
  };
  for (const name of ["write", "end"] as const) {
    const send = response[name].bind(response) as (...args: unknown[]) => unknown;
    Object.assign(response, {
      [name]: (chunk: unknown, ...rest: unknown[]) => send(convert(chunk), ...rest),
    });
  }
}
