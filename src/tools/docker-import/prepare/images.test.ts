/** Copies images from scripted engines that behave like dockerd with the containerd image store. */
import { expect, type TestContext, test } from "vitest";
import type { Answer } from "../testing/scripted-engine.ts";
import {
  createScriptedSwarm,
  planService,
  runContainer,
  type ScriptedNode,
} from "../testing/scripted-swarm.ts";
import { copyContainerImage, copyServiceImage } from "./images.ts";

const digest = (digit: string) => `sha256:${digit.repeat(64)}`;
const [index, config, otherConfig] = [digest("1"), digest("2"), digest("3")];
const name = "registry.test/multi:1";
const reference = `${name}@${index}`;
const image = (Id: string) => ({ Id, RootFS: { Layers: ["layer"] } });
const down = { status: 500, body: { message: "connection refused" } };
const denied = { status: 401, body: { message: "authentication required" } };

/** Gives dockerd an image, which gets the ID `shoalId` when Shoal loads it. */
function script(
  { docker, shoal }: ScriptedNode,
  dockerId: string,
  shoalId: string,
  lookup: Answer,
) {
  docker.images.set(dockerId, image(dockerId));
  shoal.intercept = (request) => {
    if (request.startsWith("GET /distribution/")) return lookup;
    if (request.startsWith("POST /images/create")) return denied;
    if (!request.startsWith("POST /images/load")) return undefined;
    shoal.images.set(shoalId, image(shoalId));
    return { body: { stream: `Loaded image ID: ${shoalId}` } };
  };
}

/** Node a has overlay2, where an image's ID is that of its configuration. Node b has containerd. */
async function createMixedSwarm(context: TestContext, lookups: [Answer, Answer], idOnB = config) {
  const swarm = await createScriptedSwarm(context);
  script(swarm.a, config, config, lookups[0]);
  script(swarm.b, index, idOnB, lookups[1]);
  const tasks = [
    { node: "a", imageId: config },
    { node: "b", imageId: index },
  ];
  const notes: string[] = [];
  const copy = (specImage = reference) => {
    const registryImage = specImage === reference ? reference : undefined;
    const service = { ...planService("web", specImage, tasks), registryImage };
    return copyServiceImage(swarm.session, service, (note) => notes.push(note));
  };
  return { ...swarm, notes, copy };
}

test.for<[string, [Answer, Answer], string | null]>([
  ["a stored login lets the manager resolve it", [{}, denied], null],
  ["the registry is down", [down, down], "connection refused"],
  ["one node cannot reach the registry", [{}, down], "shoald on b: connection refused"],
  ["the registry needs a login", [denied, denied], '"shoal registry login registry.test"'],
])(
  "nodes with different image stores get the image if %s",
  async ([, lookups, problem], context) => {
    const { copy, notes } = await createMixedSwarm(context, lookups);
    expect(await copy()).toBe(problem === null ? reference : `${name}@${config}`);
    expect(notes).toEqual(problem === null ? [] : [expect.stringContaining(problem)]);
  },
);

test("an image whose ID differs in Shoal is copied only once", async (context) => {
  const { copy, output } = await createMixedSwarm(context, [down, down]);
  await copy();
  await copy();
  expect(output.filter((line) => line.endsWith(" on b"))).toEqual([`Copying image ${name} on b`]);
});

test("the images of different platforms need their registry", async (context) => {
  const { copy } = await createMixedSwarm(context, [down, down], otherConfig);
  await expect(copy()).rejects.toThrow(/different platforms.*connection refused/);
});

test("an image that Docker has lost since the check is not replaced with its tag", async (context) => {
  const { copy, b } = await createMixedSwarm(context, [down, down]);
  b.docker.images.delete(index);
  await expect(copy(name)).rejects.toThrow("dockerd on b: not found");
});

test("the tag of a service that is not pinned follows the version that runs", async (context) => {
  const { copy, b, notes, session } = await createMixedSwarm(context, [down, down], otherConfig);
  b.shoal.images.set(name, image(digest("4")));
  await expect(copy(name)).rejects.toThrow(`run "shoal rmi ${name}" there`);
  session.journal.images = { ...session.journal.images, "b/earlier": digest("4") };
  expect(await copy(name)).toBe(name);
  expect(b.shoal.images.get(name)?.Id).toBe(otherConfig);
  expect(notes.at(-1)).toContain("it is not pinned");
});

test.for([
  [
    { "com.docker.compose.image": index, a: "b" },
    { "com.docker.compose.image": config, a: "b" },
  ],
  [{ a: "b" }, { a: "b" }],
])(
  "Compose's image label names the copy of the image: %j",
  async ([Labels = {}, expected], context) => {
    const swarm = await createMixedSwarm(context, [down, down]);
    const container = { ...runContainer(swarm, "b", "wiki"), imageId: index };
    container.request.Labels = Labels;
    await copyContainerImage(swarm.session, container);
    expect(container.request.Image).toBe(config);
    expect(container.request.Labels).toEqual(expected);
  },
);
