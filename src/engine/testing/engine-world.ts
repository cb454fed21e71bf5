/** An engine over a fake core, with everything that a disk would hold in memory: the daemon can end and begin again in it. */

import type { CreateRequest } from "../../backend/containers.ts";
import { emptyImageConfig } from "../../image/format/config.ts";
import type { ImageStore } from "../../image/format/image-store.ts";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import { fullCgroupSupport } from "../../model/cgroup-support.ts";
import type { Container } from "../../model/container.ts";
import type { EngineEvent } from "../../model/event.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Image } from "../../model/image.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { aTaskSpec } from "../../model/testing/rows.ts";
import type { Volume } from "../../model/volume.ts";
import { FakeClock, settle } from "../../worker/testing/fake-clock.ts";
import type { ContainerNetworks } from "../containers/networks.ts";
import type { ContainerRecords, HostFacts } from "../containers/records.ts";
import { createEngine, type Engine } from "../engine.ts";
import type { VolumeStore } from "../volumes/volume-store.ts";
import { FakeCore } from "./fake-core.ts";
import { noNetworks } from "./no-networks.ts";

export class EngineWorld {
  readonly clock: FakeClock = new FakeClock();
  readonly core: FakeCore = new FakeCore(() => this.clock.now());
  readonly records: Map<string, Container> = new Map();
  /** Nothing can be written. */
  diskFull = false;
  readonly volumes: Map<string, Volume> = new Map();
  /** Why no container can be connected; null: nothing is wrong. */
  networkProblem: Error | null = null;
  /** Calls of the container's networks, with the name of the container. */
  readonly networkCalls: string[] = [];
  /** Actions of the events on containers, of all lives of the daemon. */
  readonly events: string[] = [];
  engine!: Engine;

  static async open(): Promise<EngineWorld> {
    const world = new EngineWorld();
    await world.begin();
    return world;
  }

  /** The daemon begins, perhaps not for the first time. */
  async begin(): Promise<void> {
    this.engine = createEngine({
      native: this.core.client(),
      images: images(),
      records: this.#recordStore(),
      volumes: this.#volumeStore(),
      host: hostFacts(),
      networks: this.#networks(),
      readFile: async () => null,
      logs: { read: async function* () {} },
      clock: this.clock,
      log: silentLog,
      initPath: "/core",
      cgroupParent: "/test",
      architecture: "amd64",
    });
    const { publish } = this.engine.events;
    this.engine.events.publish = (event: Omit<EngineEvent, "timeNs">) => {
      if (event.type === "container") this.events.push(event.action);
      publish(event);
    };
    await this.engine.open();
  }

  /** The daemon ends; the core and its containers go on. */
  leave(): void {
    this.engine.close();
  }

  /** Makes a container and answers its id. */
  async create(host: Partial<HostConfig> = {}, over: Partial<CreateRequest> = {}): Promise<string> {
    const request = { ...aCreateRequest(over.name ?? "web", host), ...over };
    return (await this.engine.control.create(request)).id;
  }

  /** A container as it is now; undefined when it is gone. */
  async container(id: string): Promise<Container | undefined> {
    await settle();
    return (await this.engine.list()).find((container) => container.id === id);
  }

  #networks(): ContainerNetworks {
    const note = (call: string) => this.networkCalls.push(call);
    return {
      ...noNetworks,
      resolve: async (endpoints) => endpoints,
      adopt: ({ name }) => void note(`adopt ${name}`),
      connect: async ({ name }) => {
        note(`connect ${name}`);
        if (this.networkProblem !== null) throw this.networkProblem;
        return { networks: [], ports: [] };
      },
      attach: async () => void note("attach"),
      release: async () => void note("release"),
    };
  }

  #recordStore(): ContainerRecords {
    const { records } = this;
    const directoryOf = (id: string) => `/containers/${id}`;
    return {
      load: async () => [...records.values()],
      save: async (container) => {
        if (this.diskFull) throw failure("internal", "no space left on device");
        records.set(container.id, container);
      },
      editFile: async () => {},
      writeFiles: async (id, files) => {
        const paths: Record<string, string> = {};
        for (const name of Object.keys(files)) paths[name] = `${directoryOf(id)}/${name}`;
        return paths as typeof files;
      },
      writeInMemory: async () => [],
      sharedMemory: async (id) => `/shm/${id}`,
      closeSharedMemory: async () => {},
      directoryOf,
      dataRoot: "/data-root",
      baseLayer: "/base",
      freeBytes: async () => 2 ** 40,
      remove: async (id) => void records.delete(id),
    };
  }

  #volumeStore(): VolumeStore {
    const { volumes } = this;
    return {
      load: async () => ({ volumes: [...volumes.values()], foreign: [] }),
      mountpointOf: (name) => `/volumes/${name}`,
      save: async (volume) => void volumes.set(volume.name, volume),
      remove: async ({ name }) => void volumes.delete(name),
      mount: async () => {},
      unmount: async () => {},
      fill: async () => {},
      pathWithin: async ({ mountpoint }, subpath) => `${mountpoint}/${subpath}`,
      bytes: async () => 0,
    };
  }
}

function images(): ImageStore {
  const image = {
    id: "sha256:1",
    os: "linux",
    architecture: "amd64",
    variant: "",
    config: { ...emptyImageConfig, command: ["sh"] },
  } as unknown as Image;
  const find = (reference: string) => (["busybox", image.id].includes(reference) ? image : null);
  const store: Partial<ImageStore> = {
    find,
    get: async (reference) => {
      const found = find(reference);
      if (found === null) throw failure("not-found", `No such image: ${reference}`);
      return found;
    },
    layerDirectories: () => ["/layer"],
    readFile: async () => null,
    setUses: () => {},
    setListener: () => {},
  };
  return store as ImageStore;
}

function hostFacts(): HostFacts {
  return {
    resolvConf: async () => ({ nameservers: ["9.9.9.9"], search: [], options: [] }),
    hostsFile: async () => "",
    hostname: () => "node",
    exists: async () => true,
    createBindSource: async () => {},
    bindSource: async (path) => path,
    openFilesMax: async () => 1_024,
    cgroupSupport: () => fullCgroupSupport,
    thermalThrottlePaths: async () => [],
    appArmorProfile: async (requested) => requested,
    devices: async () => [],
    deviceFiles: async () => [],
    realPath: async (path) => path,
    mountInfo: async () => "",
    ps: async () => "",
  };
}

function aCreateRequest(name: string, host: Partial<HostConfig>): CreateRequest {
  const { container } = aTaskSpec();
  return {
    name,
    platform: null,
    logDriver: null,
    spec: { ...container, image: "busybox", openStdin: true },
    limits: { nanoCpus: 0, memoryBytes: 0, pids: 0 },
    host: aHostConfig({ networkMode: "none", ...host }),
  };
}
