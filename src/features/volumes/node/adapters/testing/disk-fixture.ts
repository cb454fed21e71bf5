/** A node's volumes and copies in a temporary directory. Each has one file, whose text identifies its data. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { createVolumeStore } from "../../../../../engine/adapters/containers/volume-store.ts";
import type { VolumeStore } from "../../../../../engine/volumes/volume-store.ts";
import { Volumes, type VolumesOptions } from "../../../../../engine/volumes/volumes.ts";
import { listDirectory } from "../../../../../io/files/own-files.ts";
import { silentLog } from "../../../../../lib/log.ts";
import type { Container } from "../../../../../model/container.ts";
import type { Volume } from "../../../../../model/volume.ts";
import { FakeClock } from "../../../../../worker/testing/fake-clock.ts";
import { CopyStore } from "../copy-store.ts";
import { LocalVolumes } from "../local-volumes.ts";
import { setSealed } from "../volume-directory.ts";
import { DiskVolumeHost, type DiskVolumeHostOptions } from "../volume-host.ts";

/** Returns a valid copy ID that repeats one character. */
export function toCopyId(character: string): string {
  return character.repeat(25);
}

export class DiskFixture {
  readonly clock: FakeClock = new FakeClock();
  readonly containers: Container[] = [];
  readonly dataRoot: string;
  readonly store: VolumeStore;
  readonly copies: CopyStore;
  readonly engine: { readonly volumes: Volumes; list(): Promise<readonly Container[]> };
  readonly local: LocalVolumes;
  readonly host: DiskVolumeHost;

  private constructor(dataRoot: string, plugins: VolumesOptions["plugins"]) {
    const common = { clock: this.clock, log: silentLog };
    this.dataRoot = dataRoot;
    this.store = createVolumeStore(dataRoot);
    this.copies = new CopyStore(dataRoot, this.clock);
    const { store, copies } = this;
    const events = { publish: () => {} } as unknown as VolumesOptions["events"];
    const containers = () => this.containers;
    const volumes = new Volumes({ ...common, store, plugins, events, containers });
    this.engine = { volumes, list: async () => this.containers };
    this.local = new LocalVolumes({ ...common, volumes, store, copies });
    const options = { ...common, engine: this.engine, dataRoot };
    this.host = new DiskVolumeHost(options as unknown as DiskVolumeHostOptions);
  }

  static async open(plugins?: VolumesOptions["plugins"]): Promise<DiskFixture> {
    const dataRoot = await mkdtemp(join(tmpdir(), "shoal-disk-"));
    onTestFinished(() => rm(dataRoot, { recursive: true }));
    const disk = new DiskFixture(dataRoot, plugins);
    await disk.engine.volumes.open();
    return disk;
  }

  /** Adds a volume, which is empty if `text` is. */
  async addVolume(name: string, text: string, fields: Partial<Volume> = {}): Promise<Volume> {
    const mountpoint = this.store.getMountpoint(name);
    const volume = { ...this.#createRecord(name), mountpoint, ...fields };
    await this.engine.volumes.withLock(name, async () => {
      await this.store.save(volume);
      await setSealed(volume, fields.isSealed === true);
      if (text !== "") await writeFile(join(mountpoint, "file"), text);
    });
    return volume;
  }

  /** Adds a copy of the volume `db`. */
  async addCopy(copyId: string, text: string, isComplete = true): Promise<void> {
    const directory = await this.copies.open(copyId);
    if (text !== "") await writeFile(join(directory, "_data/file"), text);
    if (isComplete) await this.copies.complete(copyId, this.#createRecord("db"));
  }

  /** Adds a running container that mounts the volume. */
  addContainer(kind: "task" | "standalone", source = "db"): void {
    const mounts = [{ kind: "volume", source }];
    const host = kind === "standalone" ? {} : undefined;
    const container = { id: kind, name: kind, state: "running", labels: {}, host, mounts };
    this.containers.push(container as unknown as Container);
  }

  /** Returns the text of each volume by its name, and of each copy by `copy` and its ID's character. */
  async read(): Promise<Record<string, string>> {
    const root = join(this.dataRoot, "volumes");
    const readText = (directory: string) =>
      readFile(join(directory, "_data/file"), "utf8").catch(() => "");
    const texts: Record<string, string> = {};
    for (const name of await listDirectory(root)) {
      if (!name.startsWith(".")) texts[name] = await readText(join(root, name));
    }
    for (const id of await this.copies.list()) {
      texts[`copy ${id[0]}`] = await readText(this.copies.directory(id));
    }
    return texts;
  }

  #createRecord(name: string): Omit<Volume, "mountpoint"> {
    return { name, labels: {}, options: {}, createdAt: this.clock.now(), containerId: null };
  }
}
