/** Creates, updates and removes secrets and configs. */

import { say } from "../../lib/advice.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { theFollowingServices } from "../../model/mentions.ts";
import type { Secret, SecretSpec } from "../../model/secret.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import {
  type FileNoun,
  validateFileReferences,
  validateFileSpec,
} from "../../model/validate-secret.ts";
import { checkRow, insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { lookUp } from "../common/lookup.ts";
import { isHeld } from "../common/update-hold.ts";
import type { AdmissionHooks } from "../hooks.ts";
import { hooksOf } from "../hooks.ts";
import { rpcError } from "./commit.ts";
import { type FileTable, renewFile } from "./renew-file.ts";

const nouns: Readonly<Record<FileTable, FileNoun>> = { secrets: "secret", configs: "config" };

/**
 * Returns the actions that create a secret or config. Throws if the spec is invalid or the name is
 * taken.
 */
export function createFile(
  view: View,
  table: FileTable,
  spec: SecretSpec,
  random: Random,
): { readonly id: string; readonly group: ActionGroup } {
  const noun = nouns[table];
  validateFileSpec(noun, spec);
  for (const _other of view.table(table).by("name", spec.name.toLowerCase())) {
    throw rpcError("conflict", `${noun} ${spec.name} already exists`);
  }
  for (const hooks of listHooks(view, table)) hooks.checkSecretContent?.(spec);
  const id = random.id();
  return { id, group: [insertRow(table, { id, spec })] };
}

/**
 * Returns the actions that update the labels and, if the renew label allows it, the content.
 * `spec.data` may be empty, because clients cannot read a secret back. The label guards against a
 * deployment's accidental change, so it is not needed if the user has asked for a renewal.
 */
export function updateFile(
  view: View,
  table: FileTable,
  reference: string,
  version: number,
  spec: SecretSpec,
  random: Random,
  now: InstantMs,
  isRenewalRequested = false,
): { readonly group: ActionGroup } {
  const row = lookUp(view, table, reference);
  if (row.meta.version !== version) throw rpcError("out-of-sequence", "update out of sequence");
  const { name, data, templating } = row.spec;
  const hasNewContent = spec.data !== "" && spec.data !== data;
  const mayRenew = isRenewalRequested || readLabel(shoalLabels.renew, spec.labels) === "auto";
  if (spec.name === name && hasNewContent && mayRenew) {
    validateFileSpec(nouns[table], spec);
    for (const hooks of listHooks(view, table)) {
      hooks.checkSecretContent?.(spec);
      hooks.checkSecretRenewal?.(view, row, spec);
    }
    return { group: renewFile(view, table, row, spec, random, now, isRenewalRequested) };
  }
  if (
    spec.name !== name ||
    hasNewContent ||
    (spec.templating !== null && spec.templating !== templating)
  ) {
    throw rpcError(
      "invalid",
      `only updates to Labels are allowed; with the label ${shoalLabels.renew.key}=auto the content may change, too`,
    );
  }
  return { group: [updateRow(table, row, { spec: { ...row.spec, labels: spec.labels } })] };
}

/**
 * Returns the actions that remove a secret or config. Throws if a service uses it. The store checks
 * this again when it applies the removal.
 */
export function removeFile(
  view: View,
  table: FileTable,
  reference: string,
): { readonly row: Secret; readonly group: ActionGroup } {
  const row = lookUp(view, table, reference);
  const noun = nouns[table];
  const users = new Set([
    ...view.table("services").by(noun, row.id),
    ...listHeldUsers(view, table, row),
    ...listHooks(view, table).flatMap((hooks) => [...(hooks.listSecretUsers?.(view, row) ?? [])]),
  ]);
  const serviceNames = [...users].map(({ spec }) => spec.name);
  if (serviceNames.length > 0) {
    throw rpcError(
      "invalid",
      say`${noun} '${row.spec.name}' is in use by ${theFollowingServices(serviceNames)}`,
    );
  }
  for (const hooks of listHooks(view, table)) hooks.checkSecretRemoval?.(view, row);
  return { row, group: [removeRow(table, row)] };
}

/**
 * Verifies that a service's secrets and configs exist under the given names, and returns the
 * actions that check their versions.
 */
export function checkFiles(view: View, spec: ServiceSpec): ActionGroup {
  const { secrets, configs } = spec.task.container;
  const checks: ActionGroup[number][] = [];
  for (const [table, references] of [
    ["secrets", secrets],
    ["configs", configs],
  ] as const) {
    const noun = nouns[table];
    validateFileReferences(noun, references);
    const missing: string[] = [];
    const seen = new Set<string>();
    for (const { id, name } of references) {
      const row = view.table(table).get(id);
      if (row?.spec.name !== name) missing.push(name);
      else if (!seen.has(id)) checks.push(checkRow(table, row));
      seen.add(id);
    }
    if (missing.length > 0) {
      throw rpcError(
        "invalid",
        `${missing.length === 1 ? noun : `${noun}s`} not found: ${missing.join(", ")}`,
      );
    }
  }
  return checks;
}

/** While an update is held, lost tasks return with the previous spec, and need its files. */
function listHeldUsers(view: View, table: FileTable, { id }: Secret): readonly Service[] {
  return [...view.table("services").all()].filter(
    (service) =>
      service.previousSpec?.task.container[table].some((reference) => reference.id === id) &&
      isHeld(service, view),
  );
}

/** No feature uses configs. */
function listHooks(view: View, table: "secrets" | "configs"): readonly AdmissionHooks[] {
  return table === "secrets" ? hooksOf(view, "admission") : [];
}
