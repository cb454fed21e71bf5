/** Parses the log stream of a service or a container, and merges lines by time. */

export interface LogLine {
  /** The time in RFC 3339 with nine decimal places, so that the text order is the time order. */
  readonly time: string;
  readonly taskId: string;
  readonly nodeId: string;
  readonly stream: "stdout" | "stderr";
  readonly text: string;
}

const frameHeaderBytes = 8;
const frameTypes = { stderr: 2, systemError: 3 } as const;
const newline = 10;
const [esc, bell] = ["\x1b", "\x07"];
/** Matches the terminal's control sequences, such as colors, and its operating system commands. */
const escapeSequence = new RegExp(
  `${esc}(\\[[0-?]*[ -/]*[@-~]|\\][^${bell}${esc}]*(${bell}|${esc}\\\\))`,
  "g",
);

/** Parses the response to a logs request with `timestamps=1`. */
export class LogParser {
  readonly #decoder = new TextDecoder();
  #buffered = new Uint8Array();
  /** The errors that the manager has reported in the stream, such as an unreachable node. */
  readonly errors: string[] = [];
  readonly #pattern: RegExp;

  /** With `details=1`, each line of a service names its task and node. */
  constructor(hasDetails = true) {
    this.#pattern = hasDetails ? /^(\d\S+) (com\.docker\.swarm\.\S+) (.*)$/s : /^(\d\S+) ()(.*)$/s;
  }

  /** Returns the lines that `chunk` completes. */
  push(chunk: Uint8Array): LogLine[] {
    const bytes = new Uint8Array(this.#buffered.length + chunk.length);
    bytes.set(this.#buffered);
    bytes.set(chunk, this.#buffered.length);
    const lines: LogLine[] = [];
    let offset = 0;
    for (let entry = findEntry(bytes, 0); entry !== null; entry = findEntry(bytes, offset)) {
      offset = entry.end;
      const text = this.#decoder.decode(bytes.subarray(entry.start, entry.end));
      const line =
        entry.type === frameTypes.systemError ? null : parseLine(text, entry.type, this.#pattern);
      if (line === null) this.errors.push(text.trim());
      else lines.push(line);
    }
    this.#buffered = bytes.slice(offset);
    return lines;
  }
}

/** Finds the next frame. A service with a terminal has no frames, so its entries are lines. */
function findEntry(
  bytes: Uint8Array,
  offset: number,
): { readonly type: number; readonly start: number; readonly end: number } | null {
  const type = bytes[offset];
  if (type === undefined) return null;
  if (type > frameTypes.systemError) {
    const end = bytes.indexOf(newline, offset) + 1;
    return end === 0 ? null : { type: 1, start: offset, end };
  }
  const start = offset + frameHeaderBytes;
  if (start > bytes.length) return null;
  const end = start + new DataView(bytes.buffer).getUint32(offset + 4);
  return end > bytes.length ? null : { type, start, end };
}

function parseLine(entry: string, frameType: number, pattern: RegExp): LogLine | null {
  const [, time, details = "", text = ""] = pattern.exec(entry) ?? [];
  if (time === undefined) return null;
  return {
    time,
    taskId: /com\.docker\.swarm\.task\.id=([^,]*)/.exec(details)?.[1] ?? "",
    nodeId: /com\.docker\.swarm\.node\.id=([^,]*)/.exec(details)?.[1] ?? "",
    stream: frameType === frameTypes.stderr ? "stderr" : "stdout",
    text: stripEscapes(text).replace(/\r?\n$/, ""),
  };
}

/** Returns the newest `linesMax` lines in time order. Lines with equal times keep their order. */
export function mergeByTime(lines: readonly LogLine[], linesMax: number): LogLine[] {
  return lines
    .toSorted((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0))
    .slice(-linesMax);
}

export function stripEscapes(text: string): string {
  return text.replace(escapeSequence, "");
}
