/** The steps of `shoal swarm create --restore` on the first manager. Each of them can be repeated. */
import { setTimeout as delay } from "node:timers/promises";
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { escapeValues } from "../../../cli/output/escape.ts";
import { httpApiPath, type RouteList } from "../../http/model/status.ts";
import type { RestorePlan } from "../model/plan.ts";
import { type RestoreStatusJson, swarmRestoreApiPath } from "../model/status.ts";
import {
  describeShortfalls,
  formatImageName,
  formatResults,
  listResults,
  type ResultRow,
} from "./report.ts";

interface Api {
  unversionedJson<T>(
    method: string,
    path: string,
    options: { readonly body?: unknown; readonly signal: AbortSignal },
  ): Promise<T>;
}

const requestTimeoutMs = 180_000;
/** The daemon ends a download that makes no progress for 5 minutes. */
const downloadTimeoutMs: number = 24 * 3_600_000;
const pollIntervalMs = 500;
const progressIntervalMs = 10_000;
/** How long the command waits for services after the last change. The leader limits the restores of volumes. */
export const settleMsMax = 180_000;

/** Returns null if the manager's swarm was not restored from a repository. */
export async function readRestore(manager: Api): Promise<RestoreStatusJson | null> {
  return await get<RestoreStatusJson>(manager, swarmRestoreApiPath).catch((error: unknown) => {
    if (error instanceof DaemonError && error.code === "not-found") return null;
    throw error;
  });
}

/** The images come first, so a swarm that exists has all of them. */
export async function beginRestore(
  manager: Api,
  {
    file,
    plan,
    address,
  }: { readonly file: string; readonly plan: RestorePlan; readonly address: string },
  report: (line: string) => void,
): Promise<void> {
  await loadImages(manager, file, plan, report);
  report(`Restoring the swarm at ${address}`);
  await post(manager, "", { File: file, Plan: plan, AdvertiseAddr: address });
}

export async function loadImages(
  manager: Api,
  file: string,
  { images }: RestorePlan,
  report: (line: string) => void,
): Promise<void> {
  for (const [index, image] of images.entries()) {
    report(`Loading image ${index + 1} of ${images.length}, ${formatImageName(image.name)}`);
    await post(manager, "/images", { File: file, Image: image });
  }
}

function post(manager: Api, path: string, body: object): Promise<unknown> {
  const signal = AbortSignal.timeout(downloadTimeoutMs);
  return manager.unversionedJson("POST", `${swarmRestoreApiPath}${path}`, { body, signal });
}

/** Restores the volumes, waits for the services, and reports. Returns true if everything is up. */
export async function finishRestore(
  cli: Cli,
  manager: Api,
  waitMs: number = settleMsMax,
): Promise<boolean> {
  const signal = AbortSignal.timeout(requestTimeoutMs);
  await manager.unversionedJson("POST", `${swarmRestoreApiPath}/continue`, { signal });
  printLine(cli, "Restoring the volumes and starting the services");
  const { rows, isDrill } = await waitUntilSettled(cli, manager, waitMs);
  cli.out.write(`\n${formatResults(rows)}`);
  const shortfalls = describeShortfalls(rows, isDrill);
  for (const text of shortfalls) warn(cli, `\n${text}`);
  return shortfalls.length === 0;
}

async function waitUntilSettled(cli: Cli, manager: Api, waitMs: number): Promise<Poll> {
  let [changedAt, reportedAt, fewestPending] = [performance.now(), performance.now(), Infinity];
  for (;;) {
    const polled = await poll(manager).catch((error: unknown) => {
      // The managers may be electing a leader.
      if (performance.now() - changedAt > waitMs) throw error;
      return null;
    });
    const now = performance.now();
    const pending = polled?.rows.filter(({ outcome }) => outcome === "pending") ?? [];
    if (polled !== null) {
      if (polled.isRestoring || pending.length < fewestPending) changedAt = now;
      fewestPending = Math.min(fewestPending, pending.length);
      if (pending.length === 0 || now - changedAt > waitMs) return polled;
    }
    const [first] = pending;
    if (first !== undefined && now - reportedAt > progressIntervalMs) {
      reportedAt = now;
      const more = pending.length === 1 ? "" : ` and ${pending.length - 1} more`;
      printLine(cli, `Waiting for ${first.subject}${more}: ${first.message}`);
    }
    await delay(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

interface Poll {
  readonly rows: readonly ResultRow[];
  readonly isRestoring: boolean;
  readonly isDrill: boolean;
}

async function poll(manager: Api): Promise<Poll> {
  const status = escapeValues(await get<RestoreStatusJson>(manager, swarmRestoreApiPath));
  const { Routes } = escapeValues(await get<RouteList>(manager, `${httpApiPath}/routes`));
  const isRestoring = status.Volumes.some(({ State }) => State === "restoring");
  return { rows: listResults(status, Routes), isRestoring, isDrill: status.Plan.isDrill };
}

function get<T>(manager: Api, path: string): Promise<T> {
  return manager.unversionedJson<T>("GET", path, { signal: AbortSignal.timeout(requestTimeoutMs) });
}
