/**
 * How a message names an object that its reader may not be allowed to see. Advice lists such objects,
 * so they are hidden whatever its words are. A text that a row stores has no such list, and must name
 * them in one of the forms in this file, which are frozen because Docker and earlier releases use them.
 */
import { type Advice, joinAdvice, say } from "../lib/advice.ts";

export type MentionedKind = "service" | "network" | "task";

const hiddenName = "(another stack's)";

/** Writes the name or the ID of an object that may belong to another stack. */
export function mention(kind: MentionedKind, name: string): Advice {
  return { text: name, code: null, objects: [{ kind, name, isMention: true }], actions: [] };
}

export function byObject(kind: MentionedKind, reference: string): Advice {
  return say`by ${kind} ${mention(kind, reference)}`;
}

export function byServiceWithId(name: string, id: string): Advice {
  return say`by service '${mention("service", name)}' (${mention("service", id)})`;
}

export function ofService(name: string): string {
  return `of service ${name}`;
}

export function theFollowingServices(names: readonly string[]): Advice {
  return say`the following ${names.length === 1 ? "service" : "services"}: ${mentionAll(names, ", ")}`;
}

export function waitForEachOther(cycle: readonly string[]): Advice {
  return say`wait for each other: ${mentionAll(cycle, " -> ")}`;
}

function mentionAll(services: readonly string[], separator: string): Advice {
  return joinAdvice(
    services.map((name) => mention("service", name)),
    separator,
  );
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

type HiddenCheck = (kind: MentionedKind, reference: string) => boolean;

/** Returns the advice without the hidden objects that it mentions, and without the commands on them. */
export function hideObjects(advice: Advice, isHidden: HiddenCheck): Advice {
  const hidden = new Set(
    advice.objects.flatMap(({ kind, name, isMention }) =>
      isMention && isHidden(kind as MentionedKind, name) ? name : [],
    ),
  );
  // The advice may quote a stored text.
  const text = hideMentions(advice.text, isHidden);
  return {
    text: text.replace(/\w(?:[\w.-]*\w)?/g, (word) => (hidden.has(word) ? hiddenName : word)),
    code: advice.code,
    objects: advice.objects.filter(({ name }) => !hidden.has(name)),
    actions: advice.actions.filter(({ words }) => !words.some((word) => hidden.has(word))),
  };
}

/** Returns a stored text without the names of the hidden objects that it mentions. */
export function hideMentions(text: string, isHidden: HiddenCheck): string {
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
