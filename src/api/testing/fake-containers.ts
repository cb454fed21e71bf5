/** Fakes of the container backends for tests. Their processes echo their input. */
import { Duplex } from "node:stream";
import type {
  ContainerControl,
  ContainerFiles,
  Exec,
  ExecBackend,
} from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { frame } from "../logs.ts";

/** Creates a process stream that echoes its input and ends when the input ends. */
export function echo(terminal: boolean): Duplex {
  return new Duplex({
    read() {},
    write(chunk: Buffer, _encoding, done) {
      this.push(terminal ? chunk : frame(1, chunk));
      done();
    },
    final(done) {
      this.push(null);
      done();
    },
  });
}

/** Creates a standalone container that has not started. All other fields come from `base`. */
export function aUserContainer(base: Container, overrides: Partial<Container>): Container {
  return {
    ...base,
    id: "c".repeat(64),
    name: "c1",
    labels: {},
    state: "created",
    pid: 0,
    startedAt: null,
    networks: [],
    host: aHostConfig(),
    ...overrides,
  };
}

export function fakeExecs(record: (name: string, value: unknown) => void): ExecBackend {
  const execs = new Map<string, Exec>();
  const get = (id: string) => {
    const exec = execs.get(id);
    if (exec === undefined) throw failure("not-found", `No such exec instance: ${id}`);
    return exec;
  };
  return {
    create: async (containerId, request) => {
      record("execs.create", { containerId, request });
      const id = "e".repeat(64);
      execs.set(id, { id, containerId, request, state: "created", pid: 0, exitCode: null });
      return id;
    },
    get: async (id) => get(id),
    activeIds: () => [],
    start: async (id, attached) => {
      const exec = get(id);
      execs.set(id, { ...exec, state: "exited", exitCode: 3 });
      record("execs.start", { attached });
      const { terminal } = exec.request;
      return attached === null ? null : { terminal, stream: echo(terminal) };
    },
    publishDetach: (id) => void record("execs.detached", id),
    resize: async (id, size) => void record("execs.resize", { id, size }),
  };
}

export function fakeControl(record: (name: string, value: unknown) => void): ContainerControl {
  const recorder = (name: string) => async (id: string, value?: unknown) => {
    record(`containers.${name}`, { id, value });
  };
  const changeRecorder = (name: string) => async (id: string, value?: unknown) => {
    await recorder(name)(id, value);
    return id !== "a".repeat(64);
  };
  return {
    create: async (request) => {
      record("containers.create", request);
      return { id: "c".repeat(64), warnings: [] };
    },
    connect: recorder("connect"),
    disconnect: recorder("disconnect"),
    start: changeRecorder("start"),
    stop: changeRecorder("stop"),
    restart: recorder("restart"),
    kill: recorder("kill"),
    pause: recorder("pause"),
    unpause: recorder("unpause"),
    rename: recorder("rename"),
    update: async (id, change) => {
      await recorder("update")(id, change);
      return [];
    },
    remove: recorder("remove"),
    unlink: recorder("unlink"),
    resize: recorder("resize"),
    wait: async () => ({ exitCode: 5, error: "" }),
    usage: async () => null,
    attach: async () => ({ terminal: false, stream: echo(false) }),
    publishDetach: (id) => void record("containers.detached", id),
  };
}

/**
 * The ID of a container that appears in lists but has been removed by the time its size is
 * requested.
 */
export const removedContainerId = "removed";

export function fakeFiles(record: (name: string, value: unknown) => void): ContainerFiles {
  const status = { name: "f", size: 3, mode: 0o100644, modifiedMs: 0, linkTarget: "" };
  async function* fakeArchive(): AsyncGenerator<Uint8Array> {
    yield Buffer.from("tar");
  }
  return {
    status: async () => status,
    read: async () => ({ status, archive: fakeArchive(), close: async () => {} }),
    write: async (id, path, archive) => {
      let text = "";
      for await (const chunk of archive) text += Buffer.from(chunk).toString();
      record("containers.write", { id, path, text });
    },
    export: async () => fakeArchive(),
    logBytes: async () => 0,
    sizes: async (id) => {
      if (id === removedContainerId) throw failure("not-found", `No such container: ${id}`);
      return { writableLayerBytes: 5, rootFilesystemBytes: 12 };
    },
    changes: async () => [{ path: "/a", kind: "added" }],
  };
}
