/** Tests the client against a mock manager on a Unix socket. */
import { once } from "node:events";
import { createServer } from "node:http";
import { type Duplex, PassThrough } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { type Cli, createOutputs } from "../../../cli/cli.ts";
import { EngineClient } from "../../../cli/client.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { Channel, parseJson } from "../channel.ts";
import type { BuildJob, ClientMessage, FileEntry } from "../model/messages.ts";
import { TestProject } from "../testing/project.ts";
import { provideImages } from "./provide-images.ts";

const missing = { images: [{ key: "key", imageId: null, architecture: null }] };

async function provide(
  project: TestProject,
  [status, lookup]: readonly [number, object],
  onUpgrade: (socket: Duplex) => unknown = () => {},
) {
  const path = project.path("socket");
  const server = createServer((_request, response) =>
    response.writeHead(status).end(JSON.stringify(lookup)),
  );
  server.on("upgrade", (_request, socket) => {
    onTestFinished(() => void socket.destroy());
    onUpgrade(socket);
  });
  await once(server.listen(path), "listening");
  const engine = new EngineClient({ kind: "unix", host: `unix://${path}`, path });
  const stream = new PassThrough().resume();
  const terminal = { out: stream, err: stream, input: () => stream, env: {}, now: () => 0 };
  const { signal } = new AbortController();
  const cli: Cli = { ...terminal, ...createOutputs(terminal, []), engine: () => engine, signal };
  const options = { stack: "shop", runsBuilds: true, withRegistryAuth: false, isQuiet: false };
  const sources = [project.files("shop_files", ["file"])];
  try {
    return await provideImages(cli, sources, { ...options, directory: project.directory });
  } finally {
    engine.close();
    server.close();
  }
}

test.each([
  [404, "page not found", "upgrade the managers"],
  [
    403,
    "permission denied: user ci may not send the unknown request POST /",
    "upgrade the managers",
  ],
  [404, "stack shop not found in the stacks of user ci (blog)", "in the stacks of user ci"],
])("the refusal %i %s is explained", async (status, message, expected) => {
  await expect(provide(new TestProject({}), [status, { message }])).rejects.toThrow(expected);
});

test("an upgrade that is never answered has a deadline", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const providing = provide(new TestProject({}), [200, missing], () => vi.runOnlyPendingTimers());
  await expect(providing).rejects.toThrow("it must pass HTTP upgrades on");
});

test("a lost connection has advice", async () => {
  const providing = provide(new TestProject({ file: "" }), [200, missing], (socket) =>
    socket.end("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"),
  );
  await expect(providing).rejects.toThrow(/manager was lost: .*; run the command again$/);
});

test("a file that changes during the upload is read again", async () => {
  const project = new TestProject({ file: "the first content" });
  const serve = async (socket: Duplex) => {
    socket.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    const client = new Channel<BuildJob, ClientMessage>(socket, socket, "", createTestClock());
    await client.receiveMessage();
    await client.send({ type: "list", context: "" });
    const entries = parseJson<readonly FileEntry[]>(await client.receiveData());
    await client.receiveData();
    project.write({ file: "second" });
    await client.send({ type: "send", digests: entries.map((entry) => entry[3]) });
    const content = await client.receiveData().catch(() => "nothing");
    await client.send({ type: "done", imageId: String(content), isNew: true });
  };
  expect(await provide(project, [200, missing], serve)).toEqual([
    { name: "shop_files", reference: "shop_files@second", isNew: true, platforms: [] },
  ]);
});

test.each([1, 128 * 1024, 200_000])("nothing follows the last file, of %i bytes", async (size) => {
  let rest: Promise<unknown> = Promise.resolve();
  const serve = async (socket: Duplex) => {
    socket.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    const client = new Channel<BuildJob, ClientMessage>(socket, socket, "", createTestClock());
    await client.receiveMessage();
    await client.send({ type: "list", context: "" });
    const entries = parseJson<readonly FileEntry[]>(await client.receiveData());
    await client.receiveData();
    await client.send({ type: "send", digests: entries.map((entry) => entry[3]) });
    for (let left = size; left > 0;) left -= (await client.receiveData()).byteLength;
    rest = client.receive().catch(() => "closed");
    await client.send({ type: "done", imageId: "id", isNew: true });
  };
  await provide(new TestProject({ file: "x".repeat(size) }), [200, missing], serve);
  expect(await rest).toBe("closed");
});
