/** Finds the commands in the manager's advice, so that the page can offer them as buttons. */

const actionCommands = {
  logs: ["docker service logs"],
  explain: ["shoal service explain", "shoal service explain --verbose"],
  rollback: ["docker service rollback"],
  restart: ["docker service update --force", "docker service update -d --force"],
  resume: ["shoal service resume"],
  promote: ["shoal service promote"],
  abort: ["shoal service abort"],
} as const;

export type AdvisedAction = keyof typeof actionCommands;

export interface AdvicePart {
  /** The text before the command. */
  readonly text: string;
  /** The words that introduce the command, such as "Run ". A button makes them unnecessary. */
  readonly verb: string;
  /** Empty in the last part. */
  readonly command: string;
  /** Null unless the page can do what the command does. */
  readonly action: AdvisedAction | null;
}

export function splitAdvice(advice: string, serviceName: string): readonly AdvicePart[] {
  const pieces = advice.split(/(\b[Rr]un |\bwith )?"((?:docker|shoal) [^"]+)"/);
  const parts: AdvicePart[] = [];
  for (let index = 0; index < pieces.length; index += 3) {
    const [text = "", verb = "", command = ""] = pieces.slice(index, index + 3);
    const found = Object.entries(actionCommands).find(([, commands]) =>
      commands.some((start) => command === `${start} ${serviceName}`),
    );
    parts.push({ text, verb, command, action: (found?.[0] as AdvisedAction | undefined) ?? null });
  }
  return parts;
}
