/** Finds the rows that HTTP routing depends on. */
import { listCandidateNames } from "../../../model/depends-on.ts";
import { proxyContainerId } from "../../../model/http-routes.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Network } from "../../../model/network.ts";
import type { Secret } from "../../../model/secret.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { HttpHost } from "../model/host.ts";
import { type PasswordEntry, parsePasswords } from "../model/passwords.ts";
import {
  type BuiltInTarget,
  builtInTargets,
  defaultHttpSettings,
  type HttpSettings,
  type HttpState,
  httpStateId,
} from "../model/settings.ts";

type HttpFields = Omit<HttpState, "id" | "meta">;

const initialState: HttpFields = {
  settings: defaultHttpSettings,
  account: null,
  authority: null,
  addressHolder: null,
};

export function getHttpState(view: View): HttpFields {
  return view.table("http").get(httpStateId) ?? initialState;
}

export function getHttpSettings(view: View): HttpSettings {
  return getHttpState(view).settings;
}

/** Returns the action that changes the row, or creates it. */
export function writeHttpState(view: View, changes: Partial<HttpFields>): Action {
  const row = view.table("http").get(httpStateId);
  return row === undefined
    ? insertRow("http", { id: httpStateId, ...initialState, ...changes })
    : updateRow("http", row, changes);
}

export function findHost(view: View, name: string): HttpHost | undefined {
  const [host] = view.table("httpHosts").by("name", name);
  return host;
}

export function findHttpNetwork(view: View): Network | undefined {
  const [network] = view.table("networks").by("http", "yes");
  return network;
}

export function findBuiltInTarget(settings: HttpSettings, host: string): BuiltInTarget | undefined {
  return builtInTargets.find((target) => settings.builtInHosts[target] === host);
}

export function hasRoutedServices(view: View): boolean {
  return view.table("services").by("routed", "yes").next().done !== true;
}

/** Returns true if the entry nodes must run their proxies. */
export function isProxyNeeded(view: View, settings: HttpSettings = getHttpSettings(view)): boolean {
  if (settings.mode !== "auto") return settings.mode === "on";
  return Object.values(settings.builtInHosts).some(Boolean) || hasRoutedServices(view);
}

export function isProxyTask({ attached }: Pick<Task, "attached">): boolean {
  return attached?.id === proxyContainerId;
}

/** Returns the task that reserves the address of the node's proxy. Only an entry node has one. */
export function findProxyTask(view: View, nodeId: string): Task | undefined {
  const tasks = view.table("tasks").by("http-proxy", nodeId);
  return [...tasks].find(({ status }) => !isTerminal(status.state));
}

/** Returns the first secret that exists. `names` are in lower case. */
export function findSecret(view: View, names: readonly string[]): Secret | undefined {
  return names.flatMap((name) => [...view.table("secrets").by("name", name)])[0];
}

export function decodeSecret({ spec }: Secret): string {
  return Buffer.from(spec.data, "base64").toString();
}

const passwordCache = new WeakMap<Secret, readonly PasswordEntry[] | string>();

/** Returns the passwords of `shoal.http.auth`, the reason why they are unusable, or null without the label. */
export function findPasswords(
  view: View,
  labels: Labels,
): readonly PasswordEntry[] | string | null {
  const name = readLabel(shoalLabels.httpAuth, labels);
  if (name === null) return null;
  const secret = findSecret(view, listCandidateNames(name, labels));
  if (secret === undefined) return `secret ${name} does not exist; create it first`;
  const parsed = passwordCache.get(secret) ?? parsePasswords(decodeSecret(secret));
  passwordCache.set(secret, parsed);
  return typeof parsed === "string"
    ? `secret ${secret.spec.name} is not a valid password file: ${parsed}`
    : parsed;
}
