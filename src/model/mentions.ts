/**
 * The forms in which a message names an object that its reader may not be allowed to see. They are
 * a markup: this file writes and replaces them, so the sentence around a mention can be reworded
 * freely. The forms themselves are frozen, because Docker uses them and stored rows contain them.
 */

export type MentionedKind = "service" | "network" | "task";

const hiddenName = "(another stack's)";

/** `reference` is a name or an ID. */
export function byObject(kind: MentionedKind, reference: string): string {
  return `by ${kind} ${reference}`;
}

export function byServiceWithId(name: string, id: string): string {
  return `by service '${name}' (${id})`;
}

export function ofService(name: string): string {
  return `of service ${name}`;
}

export function theFollowingServices(names: readonly string[]): string {
  return `the following ${names.length === 1 ? "service" : "services"}: ${names.join(", ")}`;
}

export function waitForEachOther(cycle: readonly string[]): string {
  return `wait for each other: ${cycle.join(" -> ")}`;
}

/** Each name is that of a service, with an optional slot. */
export function evictingTasks(names: readonly string[]): string {
  return `evicting ${names.join(", ")} to make room`;
}

export function madeRoomFor(taskName: string): string {
  return `made room for ${taskName}`;
}

/** The whole clause is hidden with the service, because it also names the service's stack. */
export function ownedByStack(service: string, stack: string): string {
  return `; service ${service} of stack ${stack} has it, so if this is that project in a renamed folder, run "shoal stack deploy ${stack}"`;
}

/** Returns the text without the names of the hidden objects that it mentions. */
export function hideMentions(
  text: string,
  isHidden: (kind: MentionedKind, reference: string) => boolean,
): string {
  return text
    .replace(
      /; service ([\w.-]+) of stack .*? has it, so .*?, run ".*?"/g,
      (match, service: string) => (isHidden("service", service) ? "" : match),
    )
    .replace(
      /\b(by|of) (service|network|task) '?([\w.-]+)'?(?: \(\w+\))?/g,
      (match, word: string, kind: MentionedKind, reference: string) =>
        isHidden(kind, reference) ? `${word} a ${kind} of another stack` : match,
    )
    .replace(
      /(the following services?|wait for each other): ([\w.,> -]+)/g,
      (_match, start: string, names: string) =>
        `${start}: ${names.replace(/\w[\w.-]*/g, (name) => (isHidden("service", name) ? hiddenName : name))}`,
    )
    .replace(/(?<=evicting )[\w.,\- ]+(?= to make room)/g, (names) =>
      names.replace(/([\w-]+)[\w.]*/g, (task, service: string) =>
        isHidden("service", service) ? hiddenName : task,
      ),
    )
    .replace(/made room for [\w-]+[\w.]*/g, madeRoomFor("another task"));
}
