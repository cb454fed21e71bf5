/**
 * Tests that upgraded connections stream in both directions and support half-close and detach keys.
 * Sends raw bytes over a real socket.
 */
import { connect } from "node:net";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { WebSocket } from "ws";
import { detachFilter, parseDetachKeys } from "./detach-keys.ts";
import { frame } from "./logs.ts";
import { withoutFrames } from "./process-stream.ts";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const exec = { Cmd: ["cat"], AttachStdin: true, AttachStdout: true };

async function execId(body: object): Promise<string> {
  const answer = await served.call("POST", "/containers/69bb/exec", body);
  expect(answer.status).toBe(201);
  return (answer.json() as { Id: string }).Id;
}

/**
 * Sends an upgrade request, then each of `chunks`, then EOF. Returns everything that was received.
 */
function sendUpgradeRequest(
  path: string,
  body: string,
  chunks: readonly string[],
): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ path: served.socketPath, allowHalfOpen: true });
    const parts: Buffer[] = [];
    let left = [...chunks];
    socket.write(
      `POST ${path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    socket.on("data", (chunk: Buffer) => {
      parts.push(chunk);
      for (const piece of left) socket.write(piece);
      if (left.length > 0 || chunks.length === 0) socket.end();
      left = [];
    });
    socket.on("error", reject);
    socket.on("close", () => resolve(Buffer.concat(parts).toString("latin1")));
    socket.on("end", () => socket.end());
  });
}

describe("streams", () => {
  test("data sent after the upgrade is stdin, and closing it does not end the output", async () => {
    const id = await execId(exec);
    const bytes = await sendUpgradeRequest(`/v1.50/exec/${id}/start`, '{"Detach":false}', [
      "hello",
    ]);
    const [head = "", ...rest] = bytes.split("\r\n\r\n");
    expect(head).toMatch(/^HTTP\/1\.1 101 UPGRADED\r\n/);
    expect(head).toContain("Content-Type: application/vnd.docker.multiplexed-stream\r\n");
    expect(head).toMatch(/Connection: Upgrade\r\nUpgrade: tcp$/);
    expect(rest.join("")).toBe("\u0001\0\0\0\0\0\0\u0005hello");
    const told = await served.call("GET", `/exec/${id}/json`);
    expect(told.json()).toMatchObject({ Running: false, ExitCode: 3, ContainerID: "69bb" });
  });

  test("terminal output is unframed, and the detach keys close the connection", async () => {
    const id = await execId({ ...exec, Tty: true, DetachKeys: "ctrl-a,x" });
    const bytes = await sendUpgradeRequest(`/exec/${id}/start`, '{"Tty":true}', [
      "ab\u0001",
      "c",
      "\u0001x",
      "never",
    ]);
    expect(bytes).toContain("application/vnd.docker.raw-stream");
    expect(bytes.endsWith("\r\n\r\nab\u0001c")).toBe(true);
    expect(served.state.calls.at(-1)).toEqual({ name: "execs.detached", value: id });
  });

  test("terminal output is framed if the client does not set Tty when it starts the exec", async () => {
    const id = await execId({ ...exec, Tty: true });
    const bytes = await sendUpgradeRequest(`/v1.50/exec/${id}/start`, "{}", ["hello"]);
    expect(bytes).toContain("application/vnd.docker.multiplexed-stream");
    expect(bytes.endsWith("\r\n\r\n\u0001\0\0\0\0\0\0\u0005hello")).toBe(true);
  });

  test("a client that does not request an upgrade receives the output as the response body", async () => {
    const id = await execId(exec);
    const answer = await served.call("POST", `/exec/${id}/start`, { Detach: true });
    expect(answer).toMatchObject({ status: 200, text: "" });
  });

  test("a rejected upgrade request receives a regular error response", async () => {
    const unknown = await sendUpgradeRequest("/exec/nope/start", "{}", []);
    expect(unknown).toMatch(/^HTTP\/1\.1 404 \r\nContent-Type: application\/json\r\n/);
    expect(unknown).toContain('{"message":"No such exec instance: nope","code":"not-found"}');
    const id = await execId(exec);
    expect(await sendUpgradeRequest(`/exec/${id}/start`, "{", [])).toMatch(
      /^HTTP\/1\.1 400 .*invalid JSON/s,
    );
    expect(await sendUpgradeRequest(`/v1.99/exec/${id}/start`, "{}", [])).toContain("is too new");
    expect(
      await served.call("POST", "/containers/69bb/exec", { DetachKeys: "ctrl-" }),
    ).toMatchObject({
      status: 400,
      text: '{"message":"Invalid detach keys (ctrl-) provided","code":"invalid"}\n',
    });
  });

  test("options that a client library sends in the body are accepted and not treated as stdin", async () => {
    const options = '{"stream":true,"stdin":true,"hijack":true}';
    const query = "stream=1&stdin=1&stdout=1";
    const attached = await sendUpgradeRequest(`/containers/69bb/attach?${query}`, options, [
      "hello",
    ]);
    expect(attached.split("\r\n\r\n")[1]).toBe("\u0001\0\0\0\0\0\0\u0005hello");
    const id = await execId(exec);
    const started = await sendUpgradeRequest(`/exec/${id}/start`, options, ["hello"]);
    expect(started).toMatch(/^HTTP\/1\.1 101 /);
  });

  test("the Docker SDK for Python receives all output after the response headers", async () => {
    const bytes = await new Promise<string>((resolve, reject) => {
      const socket = connect({ path: served.socketPath, allowHalfOpen: true });
      let got = "";
      socket.end(
        "POST /containers/69bb/attach?stream=1&stdin=1&stdout=1 HTTP/1.1\r\nHost: x\r\nUser-Agent: docker-sdk-python/7.1.0\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nhello",
      );
      socket.on("data", (chunk: Buffer) => {
        got += chunk.toString("latin1");
      });
      socket.on("error", reject);
      socket.on("end", () => resolve(got));
    });
    // Python's read buffer holds 8192 bytes. Any output in it after the headers would be lost.
    expect(bytes.indexOf("\r\n\r\n") + 4).toBe(8_192);
    expect(bytes.slice(8_192)).toBe("\u0001\0\0\0\0\0\0\u0005hello");
  });

  test("a WebSocket carries stdin and unframed output", async () => {
    const query = "stream=1&stdin=1&stdout=1";
    const peer = new WebSocket(
      `ws+unix:${served.socketPath}:/v1.50/containers/69bb/attach/ws?${query}`,
    );
    const first = new Promise<string>((resolve, reject) => {
      peer.on("message", (bytes: Buffer) => resolve(bytes.toString()));
      peer.on("error", reject);
    });
    peer.on("open", () => peer.send("hello"));
    expect(await first).toBe("hello");
    const closed = new Promise<number>((resolve) => peer.on("close", resolve));
    peer.close();
    expect(await closed).toBe(1005);
  });

  test("a WebSocket route rejects other requests", async () => {
    const path = "/containers/69bb/attach/ws";
    expect(await served.call("GET", path)).toMatchObject({ status: 400 });
    const asked = `GET ${path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: `;
    expect(await served.raw(`${asked}tcp\r\n\r\n`)).toMatch(/^HTTP\/1\.1 400 /);
    const peer = new WebSocket(`ws+unix:${served.socketPath}:/containers/nope/attach/ws`);
    const answer = new Promise<string>((resolve) =>
      peer.on("error", ({ message }) => resolve(message)),
    );
    expect(await answer).toContain("404");
  });

  test("strips frame headers regardless of chunk boundaries", async () => {
    const output = new PassThrough();
    const into = withoutFrames(output);
    const bytes = Buffer.concat([frame(1, Buffer.from("ab")), frame(2, Buffer.from("cde"))]);
    for (const byte of bytes) into.write(Buffer.of(byte));
    into.end(bytes);
    expect(await text(output)).toBe("abcdeabcde");
  });

  test("an unnecessary upgrade header does not cause a request to fail", async () => {
    const bytes = await served.raw(
      "GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings, close\r\nUpgrade: h2c\r\nHTTP2-Settings: x\r\n\r\n",
    );
    expect(bytes).toMatch(/^HTTP\/1\.1 200 OK/);
    expect(bytes).toMatch(/OK$/);
  });
});

describe("detach keys", () => {
  test.each([
    ["", [16, 17]],
    ["ctrl-p,ctrl-q", [16, 17]],
    ["ctrl-@,a,ctrl-_", [0, 97, 31]],
    ["ctrl-[", [27]],
  ])("parses %j", (text, bytes) => {
    expect([...parseDetachKeys(text)]).toEqual(bytes);
  });
  test.each(["ctrl-", "ctrl-pp", "ab", "a,,b"])("rejects %j", (text) => {
    expect(() => parseDetachKeys(text)).toThrow(`Invalid detach keys (${text}) provided`);
  });
  test("an incomplete key sequence is passed to the process", () => {
    const read = detachFilter(Uint8Array.of(1, 1, 2));
    const typed = [[5, 1], [1, 1], [3], [1, 1, 2, 9]].map((bytes) => read(Uint8Array.from(bytes)));
    expect(typed.map(({ passed }) => [...passed])).toEqual([[5], [1], [1, 1, 3], []]);
    expect(typed.map(({ detached }) => detached)).toEqual([false, false, false, true]);
  });
});
