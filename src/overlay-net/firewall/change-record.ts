/**
 * Records what Shoal has changed on the host, so that a restarted daemon can distinguish its own
 * changes from the operator's.
 */
import { readFile, readlink } from "node:fs/promises";
import { join } from "node:path";
import { readChecked, writeCheckedUnsynced } from "../../io/files/checked-json.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { SerialQueue } from "../../lib/serial-queue.ts";

/**
 * `forwarding` lists the address families for which Shoal enabled forwarding. `policy` lists the
 * families for which it set the FORWARD policy. `zoned` lists the interfaces that Shoal added to a
 * firewalld zone.
 */
type ChangeKind = "forwarding" | "policy" | "zoned";
type Changes = Readonly<Partial<Record<ChangeKind, readonly string[]>>>;

export class ChangeRecord {
  readonly #path: string;
  /**
   * Identifies the current boot and network namespace. The recorded changes are valid only within
   * both.
   */
  readonly #scope: string;
  readonly #writes = new SerialQueue();
  readonly #log: Log;
  #changes: Changes;

  private constructor(path: string, scope: string, changes: Changes, log: Log) {
    this.#log = log;
    this.#path = path;
    this.#scope = scope;
    this.#changes = changes;
  }

  static async open(execRoot: string, log: Log): Promise<ChangeRecord> {
    const path = join(execRoot, "firewall.json");
    const bootId = (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
    const scope = `${bootId} ${await readlink("/proc/self/ns/net")}`;
    // Without a readable record, Shoal assumes that the operator made the host's settings.
    const saved = (await readChecked(path).catch(() => null)) as {
      readonly scope: string;
      readonly changes: Changes;
    } | null;
    return new ChangeRecord(path, scope, saved?.scope === scope ? saved.changes : {}, log);
  }

  list(kind: ChangeKind): readonly string[] {
    return this.#changes[kind] ?? [];
  }

  async set(kind: ChangeKind, items: readonly string[]): Promise<void> {
    const unique = [...new Set(items)];
    if (unique.join() === this.list(kind).join()) return;
    this.#changes = { ...this.#changes, [kind]: unique };
    try {
      await this.#writes.run(() =>
        writeCheckedUnsynced(this.#path, { scope: this.#scope, changes: this.#changes }),
      );
    } catch (error) {
      // A full disk must not prevent containers from getting network access.
      this.#log.warn(
        { error: errorMessage(error) },
        "could not record the changes to the firewall",
      );
    }
  }

  async add(kind: ChangeKind, ...items: readonly string[]): Promise<void> {
    await this.set(kind, [...this.list(kind), ...items]);
  }
}
