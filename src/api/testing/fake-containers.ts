/** For tests: programs that say what they are told. */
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

/** A program that gives back what comes in, and ends with it. */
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

/** A container that a user made and that has not started, with the rest of `some`. */
export function aUserContainer(some: Container, over: Partial<Container>): Container {
  return {
    ...some,
    id: "c".repeat(64),
    name: "c1",
    labels: {},
    state: "created",
    pid: 0,
    startedAt: null,
    networks: [],
    host: aHostConfig(),
    ...over,
  };
}

export function fakeExecs(did: (name: string, value: unknown) => void): ExecBackend {
  const execs = new Map<string, Exec>();
  const get = (id: string) => {
    const exec = execs.get(id);
    if (exec === undefined) throw failure("not-found", `No such exec instance: ${id}`);
    return exec;
  };
  return {
    create: async (containerId, request) => {
      did("execs.create", { containerId, request });
      const id = "e".repeat(64);
      execs.set(id, { id, containerId, request, state: "created", pid: 0, exitCode: null });
      return id;
    },
    get: async (id) => get(id),
    activeIds: () => [],
    start: async (id, attached) => {
      const exec = get(id);
      execs.set(id, { ...exec, state: "exited", exitCode: 3 });
      did("execs.start", { attached });
      const { terminal } = exec.request;
      return attached === null ? null : { terminal, stream: echo(terminal) };
    },
    detached: (id) => void did("execs.detached", id),
    resize: async (id, size) => void did("execs.resize", { id, size }),
  };
}

export function fakeControl(did: (name: string, value: unknown) => void): ContainerControl {
  const told = (name: string) => async (id: string, value?: unknown) => {
    did(`containers.${name}`, { id, value });
  };
  const changed = (name: string) => async (id: string, value?: unknown) => {
    await told(name)(id, value);
    return id !== "a".repeat(64);
  };
  return {
    create: async (request) => {
      did("containers.create", request);
      return { id: "c".repeat(64), warnings: [] };
    },
    connect: told("connect"),
    disconnect: told("disconnect"),
    start: changed("start"),
    stop: changed("stop"),
    restart: told("restart"),
    kill: told("kill"),
    pause: told("pause"),
    unpause: told("unpause"),
    rename: told("rename"),
    update: async (id, change) => {
      await told("update")(id, change);
      return [];
    },
    remove: told("remove"),
    unlink: told("unlink"),
    resize: told("resize"),
    wait: async () => ({ exitCode: 5, error: "" }),
    usage: async () => null,
    attach: async () => ({ terminal: false, stream: echo(false) }),
    detached: (id) => void did("containers.detached", id),
  };
}

/** A container that is in lists, and gone when it is asked for. */
export const removedMeanwhile = "removed";

export function fakeFiles(did: (name: string, value: unknown) => void): ContainerFiles {
  const status = { name: "f", size: 3, mode: 0o100644, modifiedMs: 0, linkTarget: "" };
  async function* some(): AsyncGenerator<Uint8Array> {
    yield Buffer.from("tar");
  }
  return {
    status: async () => status,
    read: async () => ({ status, archive: some(), close: async () => {} }),
    write: async (id, path, archive) => {
      let text = "";
      for await (const chunk of archive) text += Buffer.from(chunk).toString();
      did("containers.write", { id, path, text });
    },
    export: async () => some(),
    sizes: async (id) => {
      if (id === removedMeanwhile) throw failure("not-found", `No such container: ${id}`);
      return { written: 5, root: 12 };
    },
    changes: async () => [{ path: "/a", kind: "added" }],
  };
}
