/** Keeps the record of an upgrade in the swarm. Only the command that owns it takes the next node. */

import { randomUUID } from "node:crypto";
import { type Cli, printLine } from "../../../cli/cli.ts";
import { ignoreStatus, isTransient, limitRequest, pause } from "../../../cli/polling.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import {
  readUpgradeRecord,
  toUpgradeLabels,
  type UpgradeRecord,
  upgradeConfigName,
} from "../model/upgrade.ts";

const heartbeatMs = 10_000;
/** A command whose record has not changed for this long has ended. */
const silenceMs = 30_000;
const configText = 'This config records an upgrade. See "shoal swarm upgrade --status".\n';

interface ConfigJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: { readonly Name: string; readonly Labels?: Record<string, string> | null };
}

export interface StoredUpgrade {
  readonly config: ConfigJson;
  readonly record: UpgradeRecord;
}

/** Another command has aborted the upgrade or has taken it over. */
export class LockLost extends Error {}

export async function readUpgrade(cli: Cli): Promise<StoredUpgrade | null> {
  const config = await cli
    .engine()
    .json<ConfigJson>("GET", `/configs/${upgradeConfigName}`, { signal: limitRequest(cli) })
    .catch(ignoreStatus(404));
  if (config === null) return null;
  const record = readUpgradeRecord(config.Spec.Labels ?? {});
  if (record !== null) return { config, record };
  throw failure(
    "conflict",
    `Upgrades keep their record in the config ${upgradeConfigName}, but that name is in use for something else. Give that config another name.`,
  );
}

export async function removeUpgrade(cli: Cli, { config }: StoredUpgrade): Promise<void> {
  await cli.engine().json("DELETE", `/configs/${config.ID}`, { signal: limitRequest(cli) });
}

export class UpgradeLock {
  readonly #cli: Cli;
  readonly #runId = randomUUID();
  #writtenAt = 0;

  constructor(cli: Cli) {
    this.#cli = cli;
  }

  /** Returns the record that an earlier command has left, or null. Throws if that command still runs. */
  async acquire(version: string): Promise<UpgradeRecord | null> {
    const cli = this.#cli;
    const stored = await readUpgrade(cli);
    if (stored === null) {
      const record = { version, runId: this.#runId, heartbeat: 0, node: null, failure: null };
      const body = {
        Name: upgradeConfigName,
        Labels: toUpgradeLabels(record),
        Data: btoa(configText),
      };
      const created = await cli
        .engine()
        .json("POST", "/configs/create", { body, signal: limitRequest(cli) })
        .catch(ignoreStatus(409));
      if (created === null) throw refuseOverlap();
      return null;
    }
    if (stored.record.runId !== null) {
      printLine(cli, "Checking whether the command that began this upgrade is still running.");
      for (const deadline = cli.now() + silenceMs; cli.now() < deadline; await pause(cli)) {
        const latest = await readUpgrade(cli);
        if (latest?.config.Version.Index !== stored.config.Version.Index) throw refuseOverlap();
      }
    }
    await this.#write(stored, { runId: this.#runId });
    return stored.record;
  }

  async update(change: Partial<UpgradeRecord>): Promise<void> {
    await this.#write(await this.#requireOwn(), change);
  }

  /** Shows other commands that this one is alive. Throws LockLost if it must stop. */
  async beat(): Promise<void> {
    if (Math.abs(this.#cli.now() - this.#writtenAt) >= heartbeatMs) await this.update({});
  }

  async beatDuring<T>(work: Promise<T>): Promise<T> {
    const ended = work.then(
      () => true,
      () => true,
    );
    while (!(await Promise.race([ended, pause(this.#cli).then(() => false)]))) {
      // A manager that is busy with the work may miss a heartbeat.
      await this.beat().catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      });
    }
    return await work;
  }

  /** Leaves the record for the next command, unless no node was touched. */
  async leave(cli: Cli): Promise<void> {
    const stored = await readUpgrade(cli);
    if (stored?.record.runId !== this.#runId) return;
    if (stored.record.node === null) await removeUpgrade(cli, stored);
    else await this.#write(stored, { runId: null }, cli);
  }

  async remove(): Promise<void> {
    const stored = await readUpgrade(this.#cli);
    if (stored?.record.runId === this.#runId) await removeUpgrade(this.#cli, stored);
  }

  async #requireOwn(): Promise<StoredUpgrade> {
    const stored = await readUpgrade(this.#cli);
    if (stored?.record.runId === this.#runId) return stored;
    throw new LockLost(
      'The upgrade was aborted or taken over. See "shoal swarm upgrade --status".',
    );
  }

  async #write(
    { config, record }: StoredUpgrade,
    change: Partial<UpgradeRecord>,
    cli = this.#cli,
  ): Promise<void> {
    const Labels = toUpgradeLabels({ ...record, heartbeat: record.heartbeat + 1, ...change });
    await cli.engine().json("POST", `/configs/${config.ID}/update`, {
      query: { version: String(config.Version.Index) },
      body: { ...config.Spec, Labels },
      signal: limitRequest(cli),
    });
    this.#writtenAt = cli.now();
  }
}

function refuseOverlap(): Error {
  return failure(
    "conflict",
    say`Another command is upgrading this swarm. See ${command("swarm upgrade", null, { flags: ["--status"] })}.`,
  );
}
