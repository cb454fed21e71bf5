/** Resolves the `userns-remap` setting to ranges of IDs. Errors begin with dockerd's texts. */

import { errorMessage, failure } from "../../lib/errors.ts";
import type { SubordinateIds } from "../../model/subordinate-ids.ts";
import { type IdMapping, type IdRange, idsPerNamespace } from "../../model/user-namespace.ts";

export type RangeFile = "subuid" | "subgid";
export interface Account {
  readonly name: string;
  readonly id: number;
}

export interface HostAccounts {
  /** `key` is a name or a numeric ID. */
  find(database: "passwd" | "group", key: string): Promise<Account | null>;
  readRanges(file: RangeFile): Promise<readonly SubordinateIds[]>;
  /** Also creates a group of the same name. */
  addUser(name: string): Promise<void>;
  addRange(file: RangeFile, range: SubordinateIds): Promise<void>;
}

const defaultUser = "dockremap";
/** The default of SUB_UID_MIN in login.defs(5). */
const firstSubordinateId = 100_000;
/**
 * @limit Containers: Ranges of the user of `userns-remap`, in each of /etc/subuid and /etc/subgid.
 *
 * The kernel accepts a map of one memory page.
 */
const rangesMax = 120;

/** Returns null for root, which dockerd does not remap either. */
export async function resolveRemap(setting: string, host: HostAccounts): Promise<IdMapping | null> {
  const [userKey = "", groupKey, ...rest] = setting.split(":");
  if (rest.length > 0 || userKey === "" || groupKey === "") {
    throw failure(
      "invalid",
      `Invalid user/group specification in --userns-remap: "${setting}"; expected default, USER or USER:GROUP`,
    );
  }
  if (userKey === "default") {
    await ensureDefaultUser(host).catch((error: unknown) => {
      const message = `Error during "${defaultUser}" user creation: ${errorMessage(error)}; create the user and its ranges in /etc/subuid and /etc/subgid by hand`;
      throw failure("failed-precondition", message, error);
    });
  }
  const key = userKey === "default" ? defaultUser : userKey;
  const user = await requireAccount(host, "uid", key);
  // As in dockerd, the group must exist, but both files are searched for the user.
  await requireAccount(host, groupKey === undefined ? "gid" : "groupname", groupKey ?? key);
  if (user.name === "root") return null;
  return {
    uids: toIdRanges("subuid", user, await host.readRanges("subuid")),
    gids: toIdRanges("subgid", user, await host.readRanges("subgid")),
  };
}

async function requireAccount(
  host: HostAccounts,
  lookup: "uid" | "gid" | "groupname",
  key: string,
): Promise<Account> {
  const database = lookup === "uid" ? "passwd" : "group";
  const account = await host.find(database, key);
  if (account !== null) return account;
  const problem = /^\d+$/.test(key)
    ? `${lookup === "uid" ? "Uid" : "Gid"} ${key} has no entry in /etc/${database}`
    : `Error during ${lookup} lookup for "${key}": it has no entry in /etc/${database}`;
  throw failure("invalid", `${problem}; create it, or change the setting userns-remap`);
}

/** Adds only what is missing, so it completes the work of a start that was interrupted. */
async function ensureDefaultUser(host: HostAccounts): Promise<void> {
  if ((await host.find("passwd", defaultUser)) === null) await host.addUser(defaultUser);
  const user = await requireAccount(host, "uid", defaultUser);
  for (const file of ["subuid", "subgid"] as const) {
    const all = await host.readRanges(file);
    if (all.some((range) => belongsTo(range, user))) continue;
    let free = { name: defaultUser, start: firstSubordinateId, count: idsPerNamespace };
    for (const taken of all.toSorted((a, b) => a.start - b.start)) {
      if (overlaps(free, taken)) free = { ...free, start: taken.start + taken.count };
    }
    await host.addRange(file, free);
  }
}

/** The container's IDs count up from 0 through the user's ranges, in the order of the file. */
function toIdRanges(file: RangeFile, user: Account, all: readonly SubordinateIds[]): IdRange[] {
  const refuse = (reason: string) =>
    failure("invalid", `error creating ID mappings for userns-remap: ${reason} in /etc/${file}`);
  const own = all.filter((range) => belongsTo(range, user));
  if (own.length === 0) throw refuse(`no ${file} ranges found for user "${user.name}"; add one`);
  if (own.length > rangesMax)
    throw refuse(`user "${user.name}" has more than ${rangesMax} ranges; merge them`);
  const accepted: SubordinateIds[] = [];
  for (const range of own) {
    const { name, start, count } = range;
    const subject = `the range ${name}:${start}:${count}`;
    if (start === 0) throw refuse(`${subject} contains the host's ID 0, which is root; change it`);
    // A range may be listed under both the name and the ID of its user.
    if (accepted.some((other) => other.start === start && other.count === count)) continue;
    if (accepted.some((other) => overlaps(range, other)))
      throw refuse(`${subject} overlaps another range of the user; change it`);
    accepted.push(range);
  }
  return accepted.map(({ start, count }, index) => ({
    containerId: accepted.slice(0, index).reduce((sum, earlier) => sum + earlier.count, 0),
    hostId: start,
    size: count,
  }));
}

function belongsTo({ name }: SubordinateIds, user: Account): boolean {
  return name === user.name || name === String(user.id);
}

function overlaps(a: SubordinateIds, b: SubordinateIds): boolean {
  return a.start < b.start + b.count && b.start < a.start + a.count;
}
