/** Hints for a command or a service that does not exist. */

import { defaultSocketPath } from "../io/ssh/ssh-destination.ts";
import { closestNames } from "../lib/edit-distance.ts";
import { errorMessage } from "../lib/errors.ts";
import { classifyApiError, findMissingObjects, type MissingObject } from "../model/api-text.ts";
import type { ServiceJson } from "../specs/engine-types.ts";
import type { Cli } from "./cli.ts";
import { escapeLine } from "./output/escape.ts";
import { UnreachableError } from "./unreachable-error.ts";

/** Commands that the daemon supports but only the Docker CLI provides, keyed by parent command. */
const dockerCommands: Readonly<Record<string, string>> = {
  shoal:
    "attach build buildx commit compose config container cp create diff exec export history kill login logout pause port pull push rename restart rm run save search start stats stop unpause update wait",
  "shoal context": "export inspect show",
  "shoal secret": "inspect",
  "shoal image": "build history prune pull push save",
  "shoal network": "connect disconnect prune",
  "shoal volume": "create prune rm",
  "shoal stack": "config services",
  "shoal system": "df events info",
};

/**
 * Returns a hint to append to the error for the unknown subcommand `word` of `path`, or an empty
 * string.
 */
export function commandHint(path: string, word: string, commandNames: readonly string[]): string {
  if (dockerCommands[path]?.split(" ").includes(word)) {
    const command = `${path.replace("shoal", "docker")} ${word}`;
    const forServices = /^docker (exec|run)$/.test(command)
      ? ` For a service, use 'shoal service ${word}'.`
      : "";
    return `\n\nUse '${command}': the Docker CLI works with the same daemon.${forServices}`;
  }
  if (path === "shoal node" && /^(undrain|uncordon|activate)$/.test(word)) {
    return didYouMean(["shoal node update --availability active NODE"]);
  }
  return didYouMean(closestNames(word, commandNames).map((name) => `${path} ${name}`));
}

/** Returns a hint to append to an error about a missing object, or an empty string. */
export async function errorHint(cli: Cli, error: unknown): Promise<string> {
  if (error instanceof UnreachableError)
    return otherManagerHint(cli, error) || (await contextHint(cli, error));
  if (classifyApiError(error) === "unknown-route") {
    return "\n\nThe daemon does not know this command. It is not Shoal's, or it must be upgraded first.";
  }
  const missing = findMissingObjects(errorMessage(error));
  return (await serviceHint(cli, missing)) || (await shareHint(cli, missing));
}

/** A context names one manager, although each of them can answer. */
function otherManagerHint(cli: Cli, error: UnreachableError): string {
  if (!/^(tcp|ssh):/.test(error.host)) return "";
  const name = cli.selectedContext?.() ?? null;
  if (name === null) return "";
  const host = cli
    .engine()
    .endpoint.host.replace(/(?<=\/\/(?:[^@]*@)?)(?:\[.*\]|[^:/@]+)(?=[:/]|$)/, "HOST");
  return `\n\nIf that manager is down, name another one as HOST in 'shoal context update ${escapeLine(name)} --docker host=${escapeLine(host)}'.`;
}

/** An operator's computer has no daemon, and it is easy to forget to select a context. */
async function contextHint(cli: Cli, error: UnreachableError): Promise<string> {
  if (error.host !== `unix://${defaultSocketPath}`) return "";
  try {
    const { listContexts } = await import("./context-store.ts");
    const name = listContexts(cli.env).find(({ swarmId }) => swarmId !== null)?.name;
    return name === undefined
      ? ""
      : `\n\nTo connect to your swarm, run 'shoal context use ${escapeLine(name)}'.`;
  } catch {
    // A damaged context must not hide the original error.
    return "";
  }
}

/** A user cannot tell a missing secret, config or network from one that is not shared. */
async function shareHint(cli: Cli, objects: readonly MissingObject[]): Promise<string> {
  const missing = objects.filter(({ kind }) => kind !== "service");
  if (missing.length === 0) return "";
  // Ignore a failure, such as that of a daemon without users, so that the original error is reported.
  const self = await cli
    .engine()
    .json<{ Name: string; Role: string }>("GET", "/shoal/v1/whoami")
    .catch(() => null);
  if (self === null || self.Role === "admin") return "";
  const flags = new Set(missing.map(({ kind, name }) => `--share-add ${kind}:${name}`));
  return `\n\nUser ${self.Name} sees only the objects of the user's stacks. If the object exists elsewhere, an admin can share it with 'shoal user update ${self.Name} ${[...flags].join(" ")}'.`;
}

/**
 * Returns a hint to append to a "no such service" error, or an empty string if no service has a
 * similar name.
 */
async function serviceHint(cli: Cli, missing: readonly MissingObject[]): Promise<string> {
  const missingName = missing.find(({ kind }) => kind === "service")?.name;
  if (missingName === undefined) return "";
  // Ignore a failure to list services, so that the original error is still reported.
  const services = await cli
    .engine()
    .json<ServiceJson[]>("GET", "/services")
    .catch(() => []);
  const names = services.map(({ Spec }) => Spec.Name ?? "").filter((name) => name !== missingName);
  const stackServiceNames = names.filter((name) => name.endsWith(`_${missingName}`));
  return didYouMean(
    stackServiceNames.length > 0 ? stackServiceNames : closestNames(missingName, names),
  );
}

function didYouMean(names: readonly string[]): string {
  const quoted = names.slice(0, 3).map((name) => `'${escapeLine(name)}'`);
  return quoted.length === 0 ? "" : `\n\nDid you mean ${quoted.join(" or ")}?`;
}
