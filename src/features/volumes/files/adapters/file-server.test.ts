import { once } from "node:events";
import { createServer, get, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { fileReadsMax } from "../../model/volume-files.ts";
import type { FileSource } from "../file-source.ts";
import { createFileServer } from "./file-server.ts";

async function serve(read: FileSource["read"], length: number | null = null, idleMs = 60_000) {
  const source = { read, list: () => Promise.reject(new Error("unused")) };
  const handle = createFileServer(async () => source, { idleMs, queueMs: 1 });
  const origin = { kind: "volume", name: "db", copyId: "1" } as const;
  const errors: string[] = [];
  const server = createServer((_request, response) =>
    handle({ operation: "read", origin, path: "/a", length }, response).catch(({ message }) => {
      errors.push(message);
      response.destroy();
    }),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  const open = async (): Promise<IncomingMessage> =>
    (await once(get({ host: "127.0.0.1", port, agent: false }), "response"))[0];
  return { open, errors };
}

const endless: FileSource["read"] = async (_path, sink) => {
  sink.start(2 ** 50);
  for (;;) await sink.write(Buffer.alloc(65_536));
};

test.for<[string, number, string[], number | null, string]>([
  ["a whole file", 4, ["ab", "cd"], null, "abcd"],
  ["an empty file", 0, [], null, ""],
  ["the first part", 6, ["ab", "cd", "ef"], 3, "abc"],
  ["a file that is shorter than the part", 2, ["ab"], 3, "ab"],
  ["too few bytes", 4, ["ab"], null, "failed"],
  ["too many bytes", 4, ["ab", "cd", "e"], null, "failed"],
  ["an error after the last byte", 4, ["ab", "cd", "error"], null, "failed"],
])("the response for %s", async ([, size, chunks, length, expected]) => {
  const { open } = await serve(async (_path, sink) => {
    sink.start(size);
    for (const chunk of chunks) {
      if (chunk === "error") throw new Error(chunk);
      await sink.write(Buffer.from(chunk));
      await new Promise(setImmediate);
    }
  }, length);
  expect(
    await open()
      .then(text)
      .catch(() => "failed"),
  ).toBe(expected);
});

test("a client that stops reading holds the source back, and is disconnected", async () => {
  const { open, errors } = await serve(endless, null, 200);
  const response = await open();
  await expect
    .poll(() => errors, { timeout: 5_000 })
    .toEqual([expect.stringContaining("no progress")]);
  await expect(text(response)).rejects.toThrow("aborted");
});

test("downloads beyond the limit are refused until a client leaves", async () => {
  const { open, errors } = await serve(endless);
  const [first] = await Promise.all(Array.from({ length: fileReadsMax }, open));
  await expect(open()).rejects.toThrow();
  expect(errors).toEqual([expect.stringContaining("the node is busy")]);
  first?.destroy();
  await expect.poll(() => errors).toHaveLength(2);
  expect((await open()).statusCode).toBe(200);
});
