/** The flags of `shoal swarm update` that make user namespaces the default, or require them. */

import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { Labels } from "../../model/stored.ts";
import { userNamespaceWarningPrefix } from "../../model/task-user-namespace.ts";
import { type Cli, warn } from "../cli.ts";
import { type FlagSpec, type Flags, FlagValueError } from "../flag.ts";
import { escapeLine } from "../output/escape.ts";
import type { WarningsJson } from "../output/warnings.ts";

const defaultFlag: FlagSpec = {
  name: "userns",
  kind: "string",
  help: 'Run services in a user namespace by default ("on", "off")',
};
const addFlag: FlagSpec = {
  name: "userns-required-add",
  kind: "list",
  help: "Require user namespaces for STACK, PREFIX* or user:NAME",
};
const removeFlag: FlagSpec = {
  name: "userns-required-rm",
  kind: "list",
  help: "Stop requiring user namespaces for STACK, PREFIX* or user:NAME",
};
export const userNamespaceFlags: readonly FlagSpec[] = [defaultFlag, addFlag, removeFlag];

export function withUserNamespaceSettings(labels: Labels, flags: Flags): Labels {
  const { userNamespace, userNamespaceRequired: required } = shoalLabels;
  const result = { ...labels };
  const text = flags.text(defaultFlag.name);
  if (text !== null) {
    const isOn = userNamespace.parser.parse(text);
    if (isOn === undefined) throw new FlagValueError(defaultFlag, text, 'expected "on" or "off"');
    if (isOn) result[userNamespace.key] = "on";
    else delete result[userNamespace.key];
  }
  const readEntries = ({ name }: FlagSpec) => flags.list(name).flatMap((list) => list.split(","));
  const entries = new Set(readLabel(required, labels));
  for (const entry of readEntries(removeFlag)) {
    if (entries.delete(entry)) continue;
    const known = [...entries].join(", ") || "none";
    throw new FlagValueError(removeFlag, entry, `no such requirement; the swarm has ${known}`);
  }
  for (const entry of readEntries(addFlag)) entries.add(entry);
  if (entries.size === 0) delete result[required.key];
  else result[required.key] = [...entries].join(",");
  return result;
}

/** Names the services that the new settings do not cover yet. */
export async function reportUncoveredServices(cli: Cli, flags: Flags): Promise<void> {
  if (!userNamespaceFlags.some(({ name }) => flags.has(name))) return;
  const info = await cli.engine().json<WarningsJson>("GET", "/info");
  for (const warning of info?.Warnings ?? []) {
    // A manager of an earlier release stores the labels, and warns that it does not know them.
    const isUnknown = warning.includes(`swarm label "${shoalLabels.userNamespace.key}`);
    if (isUnknown || warning.startsWith(userNamespaceWarningPrefix)) warn(cli, escapeLine(warning));
  }
}
