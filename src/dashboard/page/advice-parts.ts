/** Decides where the commands of the manager's advice stand in its text, and which the page can run. */
import { type Action, type Advice, type Meaning, quoteCommand } from "../../lib/advice.ts";

export type AdvisedAction =
  "logs" | "explain" | "rollback" | "restart" | "resume" | "promote" | "abort";

export interface AdvicePart {
  /** The text before the command. */
  readonly text: string;
  /** Null in the last part. */
  readonly action: Action | null;
}

export function splitAdvice({ text, actions }: Advice): readonly AdvicePart[] {
  const quoted = actions
    .map((action) => ({ action, start: text.indexOf(quoteCommand(action)) }))
    .sort((a, b) => a.start - b.start);
  const parts: AdvicePart[] = [];
  let offset = 0;
  for (const { action, start } of quoted) {
    if (start < offset) continue;
    parts.push({ text: text.slice(offset, start), action });
    offset = start + quoteCommand(action).length;
  }
  return [...parts, { text: text.slice(offset), action: null }];
}

/** Returns what the page can do to this service in place of the advised commands. */
export function listPageActions(
  { actions }: Meaning,
  serviceName: string,
): readonly AdvisedAction[] {
  return [...new Set(actions.flatMap((action) => toPageAction(action, serviceName) ?? []))];
}

function toPageAction(action: Action, serviceName: string): AdvisedAction | null {
  const { verb, target, words, isForbidden } = action;
  if (isForbidden || target?.kind !== "service" || target.name !== serviceName) return null;
  if (verb === "service logs") return "logs";
  if (verb === "service explain") return "explain";
  const flags = words.slice(2, -1).filter((word) => word !== "-d");
  if (verb === "service update") return flags.join() === "--force" ? "restart" : null;
  const operations = ["rollback", "resume", "promote", "abort"] as const;
  return operations.find((name) => verb === `service ${name}` && flags.length === 0) ?? null;
}
