/** Shows the containers of a simulated node to the engine's own rules for mounting volumes. */
import { VolumeAdmission } from "../../src/engine/volumes/admission.ts";
import type { ListDirectory } from "../../src/engine/volumes/database-files.ts";
import type { Writer } from "../../src/engine/volumes/second-writer.ts";
import { getStack } from "../../src/features/access/model/user.ts";
import type { InstantMs } from "../../src/lib/clock.ts";
import { isExclusive } from "../../src/model/exclusive.ts";
import type { Mount } from "../../src/model/task.ts";
import type { AssignedTask } from "../../src/wire/session.ts";
import { dataDirectory } from "../compose/project.ts";
import { images } from "../stack-file.ts";
import { hasDatabase } from "./database.ts";
import { measureFiles } from "./repository.ts";
import type { SimVolumes } from "./volumes.ts";

/** Returns the `VOLUME` paths of an image. */
export const listImageVolumes = (image: string): readonly string[] =>
  image.startsWith(images.postgres) ? [dataDirectory] : [];

function describe(image: string, args: readonly string[], mounts: readonly Mount[]) {
  return {
    imageId: image.split("@")[0] ?? "",
    entrypoint: [],
    args,
    spec: { args },
    declared: { exposedPorts: [], volumes: listImageVolumes(image) },
    mounts: mounts.map((mount) => ({ ...mount, isAnonymous: false, hostPath: null })),
    state: "created",
    startedAt: null,
    finishedAt: null,
  } as const;
}

function describeTask(task: AssignedTask, createdAt: InstantMs): Writer {
  const { id, serviceName, serviceLabels, lifetimeId, isOneOff, slot } = task;
  const { image, command, args, mounts } = task.spec.container;
  return {
    ...describe(image, args, mounts),
    id,
    createdAt,
    name: `${serviceName}.${slot}.${id}`,
    entrypoint: command,
    labels: { "com.docker.swarm.service.name": serviceName },
    volumeUse: {
      stack: getStack(serviceLabels) ?? null,
      isExclusive: isExclusive(serviceLabels),
      ...(isOneOff && { isOneOff: true }),
      ...(lifetimeId !== undefined && { lifetimeId }),
    },
  };
}

/** Describes the container of `docker run --name NAME --volume SOURCE:TARGET IMAGE COMMAND`. */
function describeRun(words: readonly string[], createdAt: InstantMs): Writer {
  const readFlag = (flag: string) => words[words.indexOf(flag) + 1] ?? "";
  const [source, target] = readFlag("--volume").split(":");
  const [image = "", ...args] = words.slice(words.indexOf("--volume") + 2);
  const name = readFlag("--name");
  // The rules only ask whether a container has these settings.
  const host = {} as NonNullable<Writer["host"]>;
  const mount = { kind: "volume", source, target, readOnly: false } as Mount;
  return { ...describe(image, args, [mount]), id: name, name, createdAt, host, labels: {} };
}

export class SimContainers {
  /** Each run of the daemon has its own. */
  admission: VolumeAdmission;
  readonly #volumes: SimVolumes;
  readonly #now: () => InstantMs;
  readonly #containers = new Map<string, Writer>();

  constructor(volumes: SimVolumes, now: () => InstantMs) {
    this.#volumes = volumes;
    this.#now = now;
    this.admission = this.#openAdmission();
  }

  restartDaemon(): void {
    this.admission = this.#openAdmission();
  }

  /** Throws unless the task may mount its volumes. */
  async create(task: AssignedTask): Promise<void> {
    if (this.#containers.has(task.id)) return;
    const container = describeTask(task, this.#now());
    this.#containers.set(task.id, container);
    await this.admission.admit(container).catch((error: unknown) => {
      this.#containers.delete(task.id);
      throw error;
    });
  }

  /** Throws unless `docker run` may mount its volume. An admitted container exits at once. */
  async run(words: readonly string[]): Promise<void> {
    const container = describeRun(words, this.#now());
    await this.admission.admit(container);
    this.admission.release(container);
  }

  noteStart(taskId: string): void {
    this.#change(taskId, { state: "running", startedAt: this.#now() });
  }

  noteExit(taskId: string): void {
    this.#change(taskId, { state: "exited", finishedAt: this.#now() });
  }

  remove(taskId: string): void {
    const container = this.#containers.get(taskId);
    this.#containers.delete(taskId);
    if (container !== undefined) this.admission.release(container);
  }

  #change(taskId: string, fields: Partial<Writer>): void {
    const container = this.#containers.get(taskId);
    if (container !== undefined) this.#containers.set(taskId, { ...container, ...fields });
  }

  #openAdmission(): VolumeAdmission {
    const { volumes } = this.#volumes;
    const listDirectory: ListDirectory = async (path) => {
      const files = volumes.get(path)?.files;
      if (!files || measureFiles(files) === 0) return [];
      const directories = hasDatabase(files) ? ["base", "global"] : [];
      return [
        { name: hasDatabase(files) ? "PG_VERSION" : "rows", isDirectory: false },
        ...directories.map((name) => ({ name, isDirectory: true })),
      ];
    };
    const admission = new VolumeAdmission({
      containers: () => [...this.#containers.values()],
      findVolume: (name) => volumes.get(name)?.record,
      listDirectory,
      now: this.#now,
    });
    admission.open();
    return admission;
  }
}
