/**
 * Parses and formats histories in the log format of a Jepsen run against a single etcd register.
 */
import { ShoalError } from "../../src/lib/errors.ts";
import type { RegisterOp, RegisterResult } from "./models.ts";
import type { Operation } from "./types.ts";

export type RegisterOperation = Operation<RegisterOp, RegisterResult>;

/**
 * Parses the operations in a log, using line numbers as timestamps. Each line has the form `INFO
 * jepsen.util - PROCESS<tab>:TYPE<tab>:FUNCTION<tab>VALUE`. Lines from other parts of Jepsen are
 * ignored.
 * - `:invoke` starts an operation: `:read nil`, `:write 3`, or `:cas [3 4]` (write 4 if the
 *   register holds 3).
 * - `:ok` completes it. `:fail :cas [3 4]` means that the register did not hold 3.
 * - `:info`, the value `:timed-out`, or a missing response means an unknown outcome: the operation
 *   may take effect at any later time, or never.
 * - Any other `:fail` means that the operation definitely did not take effect, so it is omitted.
 *
 * Throws an "invalid" ShoalError with the line number and value if a line is malformed.
 */
export function parseHistory(text: string): RegisterOperation[] {
  const operations: (RegisterOperation | null)[] = [];
  const pendingInvocations = new Map<number, Invocation>();
  let hasContent = false;
  for (const [index, raw] of text.split("\n").entries()) {
    const line = index + 1;
    const lineText = raw.replace(/\r$/, "");
    if (lineText.trim() !== "") hasContent = true;
    const event = parseLine(lineText, line);
    if (event === null) continue;
    if (event.type === "invoke") {
      const before = pendingInvocations.get(event.process);
      if (before !== undefined) {
        throw lineError(
          line,
          `process ${event.process} invokes an operation, but its invocation on line ${before.line} has no response`,
        );
      }
      const op = parseOp(event);
      pendingInvocations.set(event.process, { line, operationIndex: operations.length, op });
      operations.push({ process: event.process, call: line, return: null, op, result: null });
      continue;
    }
    const invocation = pendingInvocations.get(event.process);
    if (invocation === undefined) {
      throw lineError(
        line,
        `:${event.type} for process ${event.process}, which has no pending invocation`,
      );
    }
    pendingInvocations.delete(event.process);
    operations[invocation.operationIndex] = completeOperation(invocation, event);
  }
  if (hasContent && operations.length === 0) {
    throw new ShoalError(
      "invalid",
      "the file contains no operations; expected lines like `INFO  jepsen.util - 0<tab>:invoke<tab>:write<tab>3`",
    );
  }
  return operations.filter((operation) => operation !== null);
}

/**
 * Formats a history so that parseHistory can read it. Values must be integers, and the operations
 * of one process must not overlap.
 */
export function formatHistory(history: readonly RegisterOperation[]): string {
  const events = history.flatMap((operation) => {
    const { process, call, op, result } = operation;
    const invocation = {
      time: call,
      end: 0,
      text: formatLine(process, "invoke", op.kind, formatOpValue(op)),
    };
    if (operation.return === null) {
      return [
        invocation,
        { time: Infinity, end: 1, text: formatLine(process, "info", op.kind, ":timed-out") },
      ];
    }
    const type = result?.kind === "cas" && !result.swapped ? "fail" : "ok";
    const value =
      result?.kind === "read"
        ? result.value === null
          ? "nil"
          : String(result.value)
        : formatOpValue(op);
    return [
      invocation,
      { time: operation.return, end: 1, text: formatLine(process, type, op.kind, value) },
    ];
  });
  // At equal times, sort invocations before responses so that the operations overlap.
  events.sort((a, b) => (a.time === b.time ? a.end - b.end : a.time - b.time));
  return events.map(({ text }) => `${text}\n`).join("");
}

interface Event {
  readonly line: number;
  readonly process: number;
  readonly type: "invoke" | "ok" | "fail" | "info";
  readonly kind: RegisterOp["kind"];
  readonly value: string;
}
interface Invocation {
  readonly line: number;
  readonly operationIndex: number;
  readonly op: RegisterOp;
}

const prefix = /^.*?\bjepsen\.util\b\s*[-:]\s+/;

/** Parses the event on a line. Returns null if the line is not an event. */
function parseLine(text: string, line: number): Event | null {
  const hasPrefix = prefix.test(text);
  const content = text.replace(prefix, "");
  if (!hasPrefix && !/\t:(invoke|ok|fail|info)\b/.test(text)) return null;
  if (!hasPrefix && !/^\d+\t/.test(content)) {
    throw lineError(
      line,
      `${quoteValue(text)} looks like an operation, but does not begin with INFO  jepsen.util - PROCESS`,
    );
  }
  // Skip nemesis events and free-form log text, which has no tabs.
  if (content.startsWith(":nemesis")) return null;
  if (!content.includes("\t") && !/^\S+\s+:/.test(content)) return null;
  const [, process, type, kind, value] =
    /^(\S+)\s+:(\S+)\s+:(\S+)\s+(\S.*?)\s*$/.exec(content) ?? [];
  if (process === undefined || type === undefined || kind === undefined || value === undefined) {
    throw lineError(line, `${quoteValue(content)} is not PROCESS :TYPE :FUNCTION VALUE`);
  }
  if (type !== "invoke" && type !== "ok" && type !== "fail" && type !== "info") {
    throw lineError(line, `:${type} is not :invoke, :ok, :fail or :info`);
  }
  if (kind !== "read" && kind !== "write" && kind !== "cas") {
    throw lineError(line, `:${kind} is not :read, :write or :cas`);
  }
  return { line, process: parseNumber(process, line, "a process"), type, kind, value };
}

function parseOp({ kind, value, line }: Event): RegisterOp {
  switch (kind) {
    case "read":
      if (value !== "nil")
        throw lineError(line, `a read must be invoked with nil, not ${quoteValue(value)}`);
      return { kind };
    case "write":
      return { kind, value: parseNumber(value, line, "the written value") };
    case "cas": {
      const [, from, to] = /^\[\s*(\S+)[\s,]+(\S+)\s*\]$/.exec(value) ?? [];
      if (from === undefined || to === undefined) {
        throw lineError(
          line,
          `${quoteValue(value)} is not a valid cas argument; expected [OLD NEW]`,
        );
      }
      return {
        kind,
        from: parseNumber(from, line, "the expected value of a cas"),
        to: parseNumber(to, line, "the new value of a cas"),
      };
    }
    default:
      return kind satisfies never;
  }
}

/**
 * Combines an invocation with its response. Returns null if the operation definitely did not take
 * effect.
 */
function completeOperation(invocation: Invocation, event: Event): RegisterOperation | null {
  const { line, process, type, kind, value } = event;
  const { op } = invocation;
  if (kind !== op.kind) {
    throw lineError(
      line,
      `:${type} :${kind} does not match the :${op.kind} that process ${process} invoked on line ${invocation.line}`,
    );
  }
  const unknown: RegisterOperation = {
    process,
    call: invocation.line,
    return: null,
    op,
    result: null,
  };
  if (type === "info" || value === ":timed-out") {
    if (type === "ok") throw lineError(line, ":ok cannot be :timed-out");
    return unknown;
  }
  if (type === "fail" && (kind !== "cas" || value.startsWith(":"))) return null;
  const completed = { ...unknown, return: line };
  if (kind === "read") {
    const read = value === "nil" ? null : parseNumber(value, line, "the read value");
    return { ...completed, result: { kind, value: read } };
  }
  const repeated = formatOpValue(parseOp(event));
  if (repeated !== formatOpValue(op)) {
    throw lineError(
      line,
      `${quoteValue(value)} does not match ${formatOpValue(op)}, which process ${process} invoked on line ${invocation.line}`,
    );
  }
  return {
    ...completed,
    result: kind === "write" ? { kind } : { kind, swapped: type === "ok" },
  };
}

function formatOpValue(op: RegisterOp): string {
  switch (op.kind) {
    case "read":
      return "nil";
    case "write":
      return String(op.value);
    case "cas":
      return `[${op.from} ${op.to}]`;
    default:
      return op satisfies never;
  }
}

function formatLine(process: number, type: string, kind: string, value: string): string {
  return `INFO  jepsen.util - ${process}\t:${type}\t:${kind}\t${value}`;
}

function parseNumber(text: string, line: number, description: string): number {
  const value = Number(text);
  if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value)) {
    throw lineError(line, `${description} must be an integer, not ${quoteValue(text)}`);
  }
  return value;
}

/** The maximum number of characters of an invalid value to include in an error. */
const quotedLengthMax = 80;
function quoteValue(text: string): string {
  return JSON.stringify(
    text.length > quotedLengthMax ? `${text.slice(0, quotedLengthMax)}…` : text,
  );
}

function lineError(line: number, reason: string): ShoalError {
  return new ShoalError("invalid", `line ${line}: ${reason}`);
}
