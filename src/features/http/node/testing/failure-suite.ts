/** Tests what clients, the access log and the counters learn when a task behind a real HAProxy fails. */
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import type { Socket } from "node:net";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { countErrors, countResponses } from "../../model/traffic.ts";
import { LoopbackProxy } from "./loopback-proxy.ts";

type Misbehavior = (request: http.IncomingMessage, response: http.ServerResponse) => void;

const hinted: Socket[] = [];
const endHinted = () => hinted.shift()?.end();

/** What a task does with a request that it has read. */
const losses: Record<string, Misbehavior> = {
  closes: ({ socket }) => socket.end(),
  resets: ({ socket }) => socket.resetAndDestroy(),
  // The client ends the task's connection when it has the interim response.
  hints: ({ socket }) => {
    hinted.push(socket);
    socket.write("HTTP/1.1 103 Early Hints\r\nlink: </a>; rel=preload\r\n\r\n");
  },
  stammers: ({ socket }) => socket.end("HTTP/1.1 200 OK\r\ncontent-le"),
  babbles: ({ socket }) => socket.end("220 mail.test ESMTP\r\n\r\n"),
};

/** Sends requests over one connection, and resolves to the status or to the error. */
type Client = (method: string, path: string) => Promise<number | string>;

export function testFailures(program: string): void {
  const proxy = new LoopbackProxy(program);
  /** The paths of the requests that have reached a task. */
  const received: string[] = [];
  const serve: Misbehavior = (request, response) => {
    const { url = "" } = request;
    const [, action = ""] = url.split("/");
    received.push(url);
    request.resume().once("end", () => {
      const lose = losses[action];
      if (lose === undefined) response.writeHead(Number(action) || 200).end();
      else lose(request, response);
    });
  };
  beforeAll(async () => {
    await proxy.start();
    for (const id of ["t1", "t2", "t3"]) {
      await proxy.addTask("frail", id, { server: http.createServer(serve) });
    }
    await proxy.serve("frail", "frail.test", {}, http.createServer(serve));
  });
  afterAll(() => proxy.stop());

  const clients: Record<string, () => Client> = {
    "HTTP/1.1": () => {
      const agent = new http.Agent({ keepAlive: true });
      onTestFinished(() => agent.destroy());
      return (method, path) => {
        const target = { host: "127.0.0.1", port: proxy.httpPort, headers: { host: "frail.test" } };
        const request = http
          .request({ ...target, agent, method, path })
          .on("information", endHinted);
        return once(request.end(), "response").then(([reply]) => reply.resume().statusCode, String);
      };
    },
    "HTTP/2": () => {
      const session = connectHttp2();
      return async (method, path) => {
        const stream = session.request({
          ":authority": "frail.test",
          ":method": method,
          ":path": path,
        });
        stream.on("headers", endHinted);
        if (method !== "GET") stream.end("amount=5");
        return once(stream.resume(), "response").then(([headers]) => headers[":status"], String);
      };
    },
  };
  function connectHttp2(): http2.ClientHttp2Session {
    const url = `https://127.0.0.1:${proxy.httpsPort}`;
    const session = http2.connect(url, { rejectUnauthorized: false });
    onTestFinished(() => session.destroy());
    return session;
  }
  const findLines = (path: string) => proxy.readLog().filter(({ uri }) => uri === path);
  const countReceived = (path: string) => received.filter((url) => url === path).length;

  const cases = Object.keys(clients).flatMap((protocol) =>
    Object.keys(losses).flatMap((loss) =>
      ["POST", "GET"].map((method) => [method, protocol, loss]),
    ),
  );
  test.each(cases)(
    "a %s by %s to a task that %s ends in one 502",
    async (method, protocol, loss) => {
      const send = clients[protocol]?.() as Client;
      // HAProxy treats the first request of a connection differently, to the client and to the task.
      for (const round of ["first", "later"]) {
        const path = `/${loss}/${method}/${protocol}/${round}`;
        await proxy.haproxy.readTraffic();
        expect(await send(method, path)).toBe(502);
        expect(countReceived(path)).toBeLessThanOrEqual(method === "GET" ? 2 : 1);
        await expect.poll(() => findLines(path)).toMatchObject([{ status: 502, state: "SH" }]);
        const counts = (await proxy.haproxy.readTraffic()).map((traffic) => traffic.counts);
        expect([counts.map(countResponses), counts.map(countErrors)]).toEqual([[1], [1]]);
        for (let index = 0; index < 8; index++) expect(await send("GET", "/")).toBe(200);
      }
    },
  );

  test.each([425, 500, 502, 503])(
    "a task's own status %i is passed on, and not repeated",
    async (status) => {
      const { status: answer, headers } = await proxy.get(`frail.test/${status}`);
      expect([answer, countReceived(`/${status}`)]).toEqual([status, 1]);
      expect(Object.keys(headers).filter((name) => name.startsWith("x-"))).toEqual([]);
      await expect.poll(() => findLines(`/${status}`)).toMatchObject([{ status, state: "--" }]);
    },
  );

  test("an upload that its task breaks off reaches one task, also if the client repeats it", async () => {
    let count = 0;
    const server = http.createServer((request) => {
      count++;
      request.once("data", () => request.socket.resetAndDestroy());
    });
    await proxy.serve("upload", "upload.test", {}, server);
    const body = Buffer.alloc(4_000_000);
    const upload = async (path: string, session = connectHttp2()): Promise<number | undefined> => {
      const headers = { ":method": "POST", ":path": path, "content-length": body.length };
      const stream = session.request({ ":authority": "upload.test", ...headers });
      const status = await new Promise<number | undefined>((resolve) => {
        stream.once("response", (reply) => resolve(reply[":status"]));
        stream
          .on("error", () => resolve(undefined))
          .once("close", resolve)
          .end(body);
      });
      return stream.rstCode === http2.constants.NGHTTP2_REFUSED_STREAM
        ? upload(path, session)
        : status;
    };
    for (let round = 1; round <= 20; round++) {
      // The reset that ends the upload can overtake the response in the client.
      expect([502, undefined]).toContain(await upload(`/upload/${round}`));
      await expect
        .poll(() => findLines(`/upload/${round}`).map(({ status }) => status))
        .toContain(502);
      expect(count).toBe(round);
    }
  });

  test("equal uploads pass, at the same time and one after the other", async () => {
    const session = connectHttp2();
    const upload = async () => {
      const headers = { ":method": "POST", ":path": "/401", "content-length": 100_000 };
      const stream = session.request({ ":authority": "frail.test", ...headers });
      return (await once(stream.end(Buffer.alloc(100_000)).resume(), "response"))[0][":status"];
    };
    for (let round = 0; round < 20; round++) {
      expect(await Promise.all(Array.from({ length: 8 }, upload))).toEqual(Array(8).fill(401));
    }
  });

  test.each([
    ["the tasks that its route has then", "moved", 200],
    ["no task of another service", "taken", 503],
  ])("a request is repeated on %s", async (_, id, status) => {
    const server = http.createServer();
    proxy.route(id, `${id}.test`);
    await proxy.addTask(id, `${id}canary`, { isCanary: true, server });
    await proxy.apply();
    const answer = proxy.get(`${id}.test`);
    const [request] = (await once(server, "request")) as [http.IncomingMessage];
    proxy.peers.delete(`${id}canary`);
    await proxy.serve(id === "moved" ? id : "other", `${id}.test`);
    request.socket.end();
    expect((await answer).status).toBe(status);
  });

  test.each([
    ["POST", "HTTP/1.1"],
    ["PUT", "HTTP/2"],
  ])("a client can repeat a %s by %s that it has cancelled", async (method, protocol) => {
    const id = method.toLowerCase();
    const server = http.createServer();
    await proxy.serve(id, `${id}.test`, {}, server);
    const headers = { "content-length": 100_000 };
    for (let attempt = 1; attempt <= 2; attempt++) {
      const target = { host: "127.0.0.1", port: proxy.httpPort, agent: false, method };
      const upload =
        protocol === "HTTP/2"
          ? connectHttp2().request({ ":authority": `${id}.test`, ":method": method, ...headers })
          : http.request({ ...target, headers: { host: `${id}.test`, ...headers } });
      upload.on("error", () => {}).write("part");
      const [, response] = (await once(server, "request")) as [unknown, http.ServerResponse];
      upload.destroy(new Error("cancelled"));
      await once(response, "close");
      expect(response.headersSent).toBe(false);
    }
  });

  test("connections that fail do not use up the repetition of a lost response", async () => {
    let count = 0;
    const server = http.createServer(({ socket }, response) =>
      count++ % 2 === 0 ? socket.end() : response.end(),
    );
    for (const id of ["d1", "d2", "d3", "d4", "d5"]) (await proxy.addTask("sparse", id)).close();
    await proxy.serve("sparse", "sparse.test", {}, server);
    for (let index = 0; index < 6; index++)
      expect((await proxy.get("sparse.test")).status).toBe(200);
  });

  test.each(["before", "during"])(
    "a client that leaves %s the response ends the task's request",
    async (time) => {
      const server = http.createServer();
      await proxy.serve(time, `${time}.test`, { timeoutMs: 600_000 }, server);
      const stream = connectHttp2().request({ ":authority": `${time}.test`, ":path": `/${time}` });
      const [, response] = (await once(server, "request")) as [unknown, http.ServerResponse];
      if (time === "during") await Promise.all([once(stream, "data"), response.write("first")]);
      stream.close(http2.constants.NGHTTP2_CANCEL);
      await once(response, "close");
      await expect
        .poll(() => findLines(`/${time}`))
        .toMatchObject([{ state: expect.stringMatching(/^C/) }]);
    },
  );

  test.each([
    ["a length", "content-length: 10\r\n\r\nhalf"],
    ["chunks", "transfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n"],
  ])("a response with %s that breaks off does not look complete", async (name, rest) => {
    const id = name.replace(" ", "");
    const server = http.createServer(({ socket }) => socket.end(`HTTP/1.1 200 OK\r\n${rest}`));
    await proxy.serve(id, `${id}.test`, {}, server);
    const outcome = await proxy.get(`${id}.test/${id}`).then(
      ({ status }) => status,
      () => "aborted",
    );
    expect([502, "aborted"]).toContain(outcome);
    await expect
      .poll(() => findLines(`/${id}`))
      .toMatchObject([{ state: expect.stringMatching(/^[SP]/) }]);
  });
}
