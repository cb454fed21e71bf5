/** Finds the routes, the restrictions and the backups that a deployment ends. */

import type { Steps } from "../../../../lib/steps.ts";
import { readBackupPolicy } from "../../../../model/backup-policy.ts";
import { formatRoute, isRouted, readRouting } from "../../../../model/http-routes.ts";
import {
  allLabels,
  type LabelDefinition,
  readLabel,
  shoalLabels,
} from "../../../../model/labels.ts";
import type { Service } from "../../../../model/service.ts";
import type { Labels } from "../../../../model/stored.ts";
import type { HttpRoute } from "../../../http/model/label-parsers.ts";
import { restrictingLabels } from "../../../http/model/site-rules.ts";
import { findSecret } from "../../../volumes/control/backups/jobs.ts";
import { findDeclaringServices } from "../../../volumes/control/declare.ts";
import type { LossJson } from "../../model/loss.ts";
import { advise, createLoss, getSource, type StackChange } from "./change.ts";

type Address = Pick<HttpRoute, "host" | "path">;

const restrictions = allLabels.filter(({ restricts }) => restricts !== undefined);
/** The most names that one message lists. */
const namesMax = 5;

export function* findLostProtections(change: StackChange): Steps<readonly LossJson[]> {
  const { written, services } = change;
  // An orphan keeps serving its routes.
  const orphans = services.flatMap(({ before, after }) =>
    after === null ? (written.table("services").get(before.id) ?? []) : [],
  );
  const servers = new Map<string, Service>();
  for (const service of [...orphans, ...change.remaining]) {
    for (const address of listAddresses(service.spec.labels)) {
      servers.set(formatRoute(address), service);
    }
    yield;
  }
  const losses: LossJson[] = [];
  for (const { before, successors } of services) {
    const addresses = listAddresses(before.spec.labels);
    const ended = addresses.filter(
      (address) =>
        !servers.has(formatRoute(address)) &&
        !successors.some(({ spec }) => readRouting(spec.labels).routes.some(covers(address))),
    );
    if (ended.length > 0) losses.push(describeEndedRoutes(change, before, ended.map(formatRoute)));
    const { routes } = readRouting(before.spec.labels);
    const heirs = routes.flatMap((route) => {
      const heir = servers.get(formatRoute(route));
      // A name that only redirects shows nothing.
      return heir && readRouting(heir.spec.labels).routes.some(covers(route)) ? heir : [];
    });
    for (const after of new Set([...successors, ...heirs])) {
      losses.push(...findLostRestrictions(change, before, after, successors.includes(after)));
    }
    losses.push(...(yield* findLostBackups(change, before)));
    for (const after of successors) losses.push(...findMistypedBackups(change, before, after));
    yield;
  }
  return losses;
}

/** Returns the routes, and the host names that redirect. */
export function listAddresses(labels: Labels): readonly Address[] {
  const { routes, redirects } = readRouting(labels);
  return [...routes, ...redirects.map((host) => ({ host, path: "" }))];
}

export function covers({ host, path }: Address): (route: Address) => boolean {
  const hosts = [host, host.replace(/^[^.]+/, "*")];
  return (route) => hosts.includes(route.host) && `${path}/`.startsWith(`${route.path}/`);
}

function describeEndedRoutes(change: StackChange, service: Service, names: readonly string[]) {
  const message = `${listSome(names)} ${names.length === 1 ? "is" : "are"} no longer served`;
  const advice = "to keep serving, deploy with the file that sets the label shoal.http";
  const remedy = advise(change, service, advice);
  return createLoss("route", service.spec.name, names.join(), message, remedy);
}

/** Returns the labels that keep someone out. */
export function listRestrictions(labels: Labels): readonly LabelDefinition[] {
  const subnets = readLabel(shoalLabels.httpAllow, labels) ?? [];
  const admitsAll = subnets.some((subnet) => subnet.endsWith("/0"));
  return restrictions.filter(
    (label) =>
      label.targets.includes("service") &&
      readLabel(label, labels) !== null &&
      !(label === shoalLabels.httpAllow && admitsAll),
  );
}

function findLostRestrictions(
  change: StackChange,
  before: Service,
  { spec: after }: Service,
  isSuccessor: boolean,
): readonly LossJson[] {
  const { name, labels } = before.spec;
  const [old, kept] = [listRestrictions(labels), listRestrictions(after.labels)];
  const applies = (label: LabelDefinition) =>
    label.restricts === "routes" ? isRouted(after.labels) : isSuccessor;
  const site = listSome(readRouting(after.labels).routes.map(formatRoute));
  const report = (subject: string, message: string, advice: string) =>
    createLoss("restriction", after.name, subject, message, advise(change, before, advice));
  const losses = old
    .filter((label) => !kept.includes(label) && applies(label))
    .map((label) => {
      const { key, restricts } = label;
      const cause =
        readLabel(label, after.labels) !== null
          ? `its label ${key} admits every address`
          : after.name === name
            ? `it loses the label ${key}`
            : `it takes the place of service ${name} without the label ${key}`;
      const effect = `${restricts === "routes" ? `access to ${site}` : "who can connect to it"}`;
      return report(
        key,
        `${cause}, which ends that restriction on ${effect}`,
        "to keep the restriction, deploy with the file that sets the label",
      );
    });
  if (!old.some((label) => restrictingLabels.includes(label))) return losses;
  const { httpPublic } = shoalLabels;
  const wasPublic = (path: string) =>
    readLabel(httpPublic, labels)?.some((one) => `${path}/`.startsWith(`${one}/`));
  const opened = (readLabel(httpPublic, after.labels) ?? []).filter((path) => !wasPublic(path));
  if (opened.length === 0) return losses;
  const message = `the label ${httpPublic.key} opens ${listSome(opened)} of ${site} to everyone`;
  const advice = "to keep the restriction, remove that from the label";
  return [...losses, report(`${httpPublic.key}=${opened.join()}`, message, advice)];
}

/** Returns the volumes for which the service's mounts ask for backups, and whether those have a schedule. */
export function listBackups(service: Service): ReadonlyMap<string, boolean> {
  return new Map(
    service.spec.task.container.mounts.flatMap((mount) => {
      const policy = readBackupPolicy(mount.volume?.labels ?? {});
      return policy === null ? [] : [[getSource(service, mount), policy.schedule !== "off"]];
    }),
  );
}

/** A volume that no service mounts any more is a loss of data instead. */
function* findLostBackups(change: StackChange, before: Service): Steps<readonly LossJson[]> {
  const losses: LossJson[] = [];
  const after = change.written.table("services").get(before.id);
  const kept = after && change.remaining.includes(after) ? listBackups(after) : undefined;
  for (const [volume, isScheduled] of listBackups(before)) {
    if (kept?.get(volume) === isScheduled) continue;
    yield;
    const user = change.remaining.find((service) =>
      service.spec.task.container.mounts.some((mount) => getSource(service, mount) === volume),
    );
    const policies = findDeclaringServices(volume, change.written).flatMap(
      ({ labels }) => readBackupPolicy(labels) ?? [],
    );
    const continues = policies.some(({ schedule }) => schedule !== "off" || !isScheduled);
    if (user === undefined || continues) continue;
    const message =
      policies.length === 0
        ? `volume ${volume} loses the label shoal.backup, which ends its backups`
        : `volume ${volume} gets the label shoal.backup.schedule=off, which ends its scheduled backups`;
    const advice = "to keep them, deploy with the file that sets the volume's labels";
    losses.push(createLoss("backup", null, volume, message, advise(change, before, advice)));
  }
  return losses;
}

/** A label that changes to a secret which does not exist ends the backups too. */
function findMistypedBackups(change: StackChange, before: Service, after: Service): LossJson[] {
  const listSecrets = (service: Service) =>
    service.spec.task.container.mounts.flatMap((mount) => {
      const policy = readBackupPolicy(mount.volume?.labels ?? {});
      return policy === null ? [] : [[getSource(service, mount), policy.secretName] as const];
    });
  const earlier = new Map(listSecrets(before));
  return listSecrets(after).flatMap(([volume, name]) => {
    const old = earlier.get(volume);
    if (old === undefined || !findSecret(change.view, old) || findSecret(change.written, name))
      return [];
    const message = `volume ${volume} gets the label shoal.backup=${name}, which ends its backups, because that secret does not exist`;
    const advice = `to keep them, set the label to ${old} again, or create the secret first`;
    return createLoss("backup", null, volume, message, advise(change, before, advice));
  });
}

function listSome(names: readonly string[]): string {
  const rest = names.length - namesMax;
  return `${names.slice(0, namesMax).join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
}
