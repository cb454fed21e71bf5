import { expect, onTestFinished, test, vi } from "vitest";
import type { ServerBackend } from "../../backend/backend.ts";
import { present } from "../../lib/assert.ts";
import { buildLabel, type Container, type MountPoint } from "../../model/container.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { toSourceTag } from "../../specs/image/retention.ts";
import { nodeStopWaitMs } from "../limits.ts";
import { aUserContainer } from "../testing/fake-containers.ts";
import { aFakeState, type FakeState, ids } from "../testing/fake-state.ts";
import { serve } from "../testing/serve.ts";

const task = present(aFakeState().containers[0], "a container");
const image = present(aFakeState().images[0], "an image");
const containers = {
  standalone: aUserContainer(task, {}),
  temporary: aUserContainer(task, {
    host: { ...aHostConfig(), autoRemove: true },
    mounts: [{ isAnonymous: true } as MountPoint],
  }),
  build: aUserContainer(task, { spec: { ...task.spec, labels: { [buildLabel]: "" } } }),
  prepared: { ...task, state: "created" },
  finished: { ...task, state: "exited" },
} satisfies Record<string, Container>;

async function send(
  request: string,
  state: Partial<FakeState>,
  adapt?: (backend: ServerBackend) => ServerBackend,
) {
  const server = await serve(Object.assign(aFakeState(), state), adapt);
  onTestFinished(() => server.close());
  const [method = "", path] = request.split(" ");
  const { status, text } = await server.call(method, `/shoal/v1/nodes/n/${path}`);
  return { status, text, calls: server.state.calls };
}

test.for([
  ["temporary", "POST containers/ID/stop", 409, "anonymous volumes would be deleted"],
  ["build", "POST containers/ID/stop", 409, "a step of a build"],
  ["build", "DELETE containers/ID", 409, "a step of a build"],
  ["prepared", "POST containers/ID/start", 409, "the swarm starts"],
  ["prepared", "DELETE containers/ID", 409, "the swarm starts"],
  ["finished", "POST containers/ID/start", 409, "the swarm starts"],
  ["standalone", "DELETE containers/ID?force=1&v=1", 400, "takes none"],
] as const)("a %s container is not changed by %s", async ([kind, request, status, message]) => {
  const container = containers[kind];
  const result = await send(request.replace("ID", container.id), { containers: [container] });
  expect(result).toEqual({ status, text: expect.stringContaining(message), calls: [] });
});

test.for(["standalone", "finished"] as const)(
  "a %s container is removed without force and without its volumes",
  async (kind) => {
    const container = containers[kind];
    const { status, calls } = await send(`DELETE containers/${container.id}`, {
      containers: [container],
    });
    expect(status).toBe(204);
    expect(JSON.stringify(calls)).toContain('{"force":false,"volumes":false}');
  },
);

test("a stop that outlasts the request is reported as unfinished", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const result = await send(`POST containers/${task.id}/stop`, {}, (backend) => {
    backend.containers.control.stop = () =>
      new Promise(() => vi.advanceTimersByTime(nodeStopWaitMs));
    return backend;
  });
  expect(result).toMatchObject({ status: 202, text: expect.stringContaining("not stopped yet") });
});

test.for([
  { reason: "the swarm keeps it", retained: [ids.image] },
  { reason: "a container uses it", containers: 1 },
  { reason: "other images are built on it", children: 1 },
  { reason: "the swarm built it", tags: [toSourceTag("key")] },
])(
  "an image stays if $reason",
  async ({ reason, retained = [], containers = 0, children = 0, tags = [] }) => {
    const result = await send(
      `DELETE images/${ids.image}`,
      { images: [{ ...image, tags }] },
      (backend) => {
        backend.images.usage = async () =>
          new Map([[ids.image, { containers, children, sharedBytes: 0 }]]);
        return { ...backend, listRetainedImages: async () => new Set(retained) };
      },
    );
    expect(result).toEqual({ status: 409, text: expect.stringContaining(reason), calls: [] });
  },
);
