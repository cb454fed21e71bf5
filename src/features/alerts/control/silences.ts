/** Creates, removes and applies silences. A silence withholds messages, and the alerts stay listed. */

import { abbreviate } from "../../../lib/abbreviate.ts";
import { after, type InstantMs, nsPerMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { longDurationNs } from "../../../lib/go-duration.ts";
import { insertRow, removeRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import {
  deny,
  getStack,
  notFoundError,
  ownsStack,
  type UserSpec,
} from "../../access/model/user.ts";
import { getVolumeStack, hostnameOf } from "../../volumes/control/lookup.ts";
import { type Alert, formatTime, type Silence } from "../model/alert.ts";
import { commentLengthMax, silenceMsMax, silencesMax } from "../model/limits.ts";
import type { SilenceJson, SilenceRequest } from "../model/status.ts";
import { toLine } from "../model/text.ts";
import { hasServices, hasSubject, listTargetRows, ownedStackAt } from "./subjects.ts";

type Target = Pick<Silence, "kind" | "name" | "stack">;

/** A shorter text is not taken for the start of an ID. */
const idPrefixLengthMin = 4;

/** Returns when the last silence that covers the alert ends, or null if there is none. */
export function findSilenceEnd(
  view: View,
  { subject, origin }: Pick<Alert, "subject" | "origin">,
  now: InstantMs,
): InstantMs | null {
  const culprit = subject.kind === "stack" ? view.table("services").get(subject.id) : undefined;
  const targets = [
    "swarm/",
    `service/${culprit?.spec.name ?? ""}`,
    `${subject.kind}/${subject.name}`,
    `stack/${subject.stack}`,
    `node/${origin?.nodeName ?? ""}`,
  ];
  const ends = targets
    .flatMap((target) => [...view.table("alertSilences").by("target", target)])
    // A name can pass to another stack.
    .filter(({ stack, until }) => until > now && (stack === "" || stack === subject.stack))
    .filter((silence) => hasSubject(view, silence))
    .map(({ until }) => until);
  return ends.length === 0 ? null : (Math.max(...ends) as InstantMs);
}

/** Returns the objects that have the name, or else the subjects of the alerts with the ID. */
function findTargets(view: View, reference: string): readonly Target[] {
  const name = reference.toLowerCase();
  const [member] = view.table("services").by("stack", reference);
  const named: Target[] = [
    ...[...view.table("services").by("name", name)].map(({ spec }) => ({
      kind: "service" as const,
      name: spec.name,
      stack: getStack(spec.labels) ?? "",
    })),
    ...(member ? [{ kind: "stack" as const, name: reference, stack: reference }] : []),
    ...[...view.table("nodes").by("hostname", name)]
      .slice(0, 1)
      .map((node) => ({ kind: "node" as const, name: hostnameOf(node), stack: "" })),
    ...[...view.table("volumes").by("name", reference)].map((volume) => ({
      kind: "volume" as const,
      name: volume.name,
      stack: getVolumeStack(view, volume) ?? "",
    })),
    ...[...view.table("httpHosts").by("name", name)].map((host) => ({
      kind: "host" as const,
      name: host.name,
      stack: host.stack ?? "",
    })),
    ...[...view.table("alertReceivers").by("name", name)].map(({ spec }) => ({
      kind: "receiver" as const,
      name: spec.name,
      stack: "",
    })),
  ];
  if (named.length > 0 || reference.length < idPrefixLengthMin) return named;
  return [...view.table("alerts").withIdPrefix(reference)].map(({ subject }) => subject);
}

function mayChange(user: UserSpec | null, { stack }: Target): boolean {
  return user === null || ownsStack(user, stack);
}

function selectTarget(view: View, { Target, Kind }: SilenceRequest, user: UserSpec | null): Target {
  if (Kind === "swarm" && Target === "" && user === null) {
    return { kind: "swarm", name: "", stack: "" };
  }
  if (user !== null && (Kind === "swarm" || Kind === "node" || Kind === "receiver")) {
    throw deny(user, "role admin", `silence a ${Kind}: this requires the role admin`);
  }
  const attempt = `silencing ${JSON.stringify(abbreviate(Target))}`;
  const found = findTargets(view, Target).filter(({ kind }) => kind === (Kind ?? kind));
  const [target, other] = found.filter((one) => mayChange(user, one));
  if (target === undefined) {
    if (user !== null && found.some(({ kind }) => kind === "node" || kind === "swarm")) {
      throw deny(user, "role admin", "silence a node or the swarm: this requires the role admin");
    }
    const nouns = Kind ?? "alert, service, stack, node, volume or host";
    const message = `${attempt}: no such ${nouns}; "shoal alert ls" lists the alerts`;
    throw user ? notFoundError(user, message, found.length > 0) : failure("not-found", message);
  }
  if (other === undefined) return target;
  throw failure(
    "invalid",
    `${attempt}: it names both a ${target.kind} and a ${other.kind}; choose one with --type`,
  );
}

/** A silence replaces an earlier one of the same target. `user` is null for an admin. */
export function createSilence(
  view: View,
  request: SilenceRequest,
  user: UserSpec | null,
  id: string,
  now: InstantMs,
): { readonly group: ActionGroup; readonly silence: Omit<Silence, "meta"> } {
  const durationMs = (longDurationNs(request.Duration) ?? 0) / nsPerMs;
  if (durationMs < 1_000 || durationMs > silenceMsMax) {
    throw failure(
      "invalid",
      `invalid duration ${JSON.stringify(abbreviate(request.Duration))} for a silence: expected a duration from 1s to ${silenceMsMax / 86_400_000}d, such as 30m, 2h or 3d`,
    );
  }
  const comment = request.Comment ?? "";
  if (comment.length > commentLengthMax) {
    throw failure("invalid", `a comment must be at most ${commentLengthMax} characters long`);
  }
  const { kind, name, stack } = selectTarget(view, request, user);
  const [subject] = listTargetRows(view, { kind, name, stack });
  if (subject === undefined) {
    throw failure("not-found", `silencing ${kind} ${name}: it has been removed`);
  }
  const silences = view.table("alertSilences");
  const replaced = [...silences.by("target", `${kind}/${name}`)];
  if (silences.size - replaced.length >= silencesMax) {
    throw failure(
      "failed-precondition",
      `the swarm has the maximum of ${silencesMax} silences; silence a whole stack instead`,
    );
  }
  const until = after(now, Math.round(durationMs));
  const silence = { id, kind, name, stack, until, comment: toLine(comment) };
  const removals = replaced.map((row) => removeRow("alertSilences", row));
  return { group: [...removals, insertRow("alertSilences", silence)], silence };
}

/** `reference` is the ID of a silence or of an alert, the name of a target, or "swarm". */
export function removeSilence(
  view: View,
  reference: string,
  user: UserSpec | null,
): { readonly group: ActionGroup } {
  const all = [...view.table("alertSilences").all()];
  const targets = findTargets(view, reference);
  const named = all.filter(
    (row) =>
      (row.name || row.kind) === reference ||
      targets.some(({ kind, name }) => kind === row.kind && name === row.name),
  );
  const isPrefix = reference.length >= idPrefixLengthMin && named.length === 0;
  const found = isPrefix ? all.filter(({ id }) => id.startsWith(reference)) : named;
  const [silence, other] = found.filter((row) => mayChange(user, row));
  const advice = '"shoal alert silences" lists the silences and their IDs';
  const name = abbreviate(reference);
  if (silence === undefined) {
    const message = `silence ${name} not found; ${advice}`;
    throw user ? notFoundError(user, message, found.length > 0) : failure("not-found", message);
  }
  if (other !== undefined) throw failure("invalid", `silence ${name} is ambiguous; ${advice}`);
  return { group: [removeRow("alertSilences", silence)] };
}

export function toSilenceJson(silence: Omit<Silence, "meta">): SilenceJson {
  const { id, kind, name, until, comment } = silence;
  return { ID: id, Kind: kind, Name: name, Until: formatTime(until), Comment: comment };
}

/** Every user sees the silences of nodes and of the swarm, because they cover the user's alerts. */
export function listSilences(
  view: View,
  user: UserSpec | null,
  now: InstantMs,
): readonly SilenceJson[] {
  // The silence of a removed stack's volume may be that of the stack's former users.
  const mayRead = (row: Silence) =>
    user === null ||
    (mayChange(user, row) &&
      (hasServices(view, row.stack) || ownedStackAt(view, user, row.stack, row.meta.createdAt)));
  return [...view.table("alertSilences").all()]
    .filter((row) => row.until > now && hasSubject(view, row))
    .filter((row) => mayChange(user, row) || row.kind === "node" || row.kind === "swarm")
    .sort((a, b) => a.until - b.until)
    .map((row) => toSilenceJson(mayRead(row) ? row : { ...row, comment: "" }));
}
