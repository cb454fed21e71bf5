/** Goal: requests reach servers through proxies and private authorities. How: mock servers and proxies on loopback, and certificates made by openssl. */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, type RequestListener, type Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import net, { type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { Downloader } from "./download.ts";
import type { Environment } from "./proxy.ts";
import { readText } from "./read.ts";
import { Transport } from "./transport.ts";
import { systemTls } from "./trust.ts";

const { signal } = new AbortController();
const directory = mkdtempSync(join(tmpdir(), "shoal-transport-"));
const file = (name: string) => join(directory, name);
const pem = (name: string) => readFileSync(file(name), "utf8");
const basic = `Basic ${Buffer.from("ana:se@me").toString("base64")}`;
const cleanups: (() => unknown)[] = [];

beforeAll(() => {
  const issue = (name: string, issuer: string | null, extension: string) => {
    const signer = issuer === null ? "" : ` -CA ${issuer}.crt -CAkey ${issuer}.key`;
    const command = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.crt -addext ${extension}${signer}`;
    execFileSync("openssl", command.split(" "), { cwd: directory, stdio: "pipe" });
  };
  issue("root", null, "keyUsage=keyCertSign");
  issue("other", null, "keyUsage=keyCertSign");
  issue("intermediate", "root", "keyUsage=keyCertSign");
  issue("server", "intermediate", "subjectAltName=IP:127.0.0.1,DNS:files.example");
  mkdirSync(file("certs"));
  copyFileSync(file("root.crt"), file("certs/company.pem"));
});
afterEach(async () => {
  vi.restoreAllMocks();
  for (const cleanup of cleanups.splice(0)) await cleanup();
});
afterAll(() => rmSync(directory, { recursive: true }));

async function listen(server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  cleanups.push(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}
const serve = async (listener: RequestListener) =>
  `127.0.0.1:${await listen(createServer(listener))}`;
const serveTls = () => {
  const identity = { cert: pem("server.crt") + pem("intermediate.crt"), key: pem("server.key") };
  return listen(createTlsServer(identity, (_request, response) => response.end("secure")));
};

function transportOf(environment: Environment): Transport {
  const transport = new Transport(environment);
  cleanups.push(() => transport.close());
  return transport;
}
async function download(url: string, environment: Environment = {}): Promise<string> {
  const { body } = await new Downloader(transportOf(environment), environment).open(url, signal);
  return await readText(body, 100, url);
}

test.each([
  ["root", true],
  ["intermediate", true],
  ["server", true],
  ["other", false],
])("with the %s certificate in certs.d, the server is trusted: %s", async (name, isTrusted) => {
  const url = `https://127.0.0.1:${await serveTls()}/`;
  const tls = { ...systemTls, authorities: [pem(`${name}.crt`)] };
  const sent = transportOf({}).send({ method: "GET", url, headers: {}, signal }, tls);
  if (isTrusted) expect((await sent).status).toBe(200);
  else await expect(sent).rejects.toThrow("certificate signed by unknown authority");
});

test.each([
  ["SSL_CERT_FILE", file("root.crt")],
  ["SSL_CERT_DIR", `${file("none")}:${file("certs")}`],
  ["NODE_EXTRA_CA_CERTS", file("root.crt")],
])("an authority in %s is trusted", async (name, value) => {
  const url = `https://127.0.0.1:${await serveTls()}/`;
  expect(await download(url, { [name]: value })).toBe("secure");
  await expect(download(url)).rejects.toThrow("unknown authority");
});

test("an HTTP request goes to the proxy as a plain request", async () => {
  const proxy = await serve(({ url, headers }, response) =>
    response.writeHead(headers["proxy-authorization"] === basic ? 200 : 407).end(url),
  );
  const url = "http://files.example:5000/a?b";
  expect(await download(url, { HTTP_PROXY: `ana:se%40me@${proxy}` })).toBe(url);
  await expect(download(url, { HTTP_PROXY: proxy })).rejects.toThrow("407");
  await expect(download(url, { HTTP_PROXY: "http://ana:secret@[" })).rejects.toThrow(
    "using the proxy http://xxxxx:xxxxx@[",
  );
});

test("an HTTPS request is tunneled", async () => {
  const port = await serveTls();
  const targets: unknown[] = [];
  const proxy = createServer().on("connect", (request, socket) => {
    targets.push(request.url);
    const server = net.connect(port, "127.0.0.1").on("error", () => {});
    socket.on("error", () => {}).write("HTTP/1.1 200 OK\r\n\r\n");
    socket.pipe(server).pipe(socket);
  });
  const environment = {
    HTTPS_PROXY: `127.0.0.1:${await listen(proxy)}`,
    SSL_CERT_FILE: file("root.crt"),
  };
  expect(await download("https://files.example/a", environment)).toBe("secure");
  expect(targets).toEqual(["files.example:443"]);
});

test("each address of a server or a proxy has time for a retransmitted SYN", async () => {
  // Loopback cannot delay a handshake, so the test checks the option that Node receives.
  const connect = vi.spyOn(net, "connect");
  const host = await serve((_request, response) => response.end());
  await download(`http://${host}/`);
  await download("http://files.example/", { HTTP_PROXY: host });
  const options = { autoSelectFamilyAttemptTimeout: 2_500 };
  expect(connect.mock.calls).toMatchObject([[options], [options]]);
});

test("credentials in a URL go only to its host, and errors mask them", async () => {
  const storage = await serve(({ headers }, response) =>
    response.end(headers.authorization ?? "anonymous"),
  );
  const host = await serve(({ url, headers }, response) => {
    const isAllowed = url === "/a" && headers.authorization === basic;
    response.writeHead(isAllowed ? 302 : 404, { location: `http://${storage}/` }).end();
  });
  expect(await download(`http://ana:se%40me@${host}/a`)).toBe("anonymous");
  await expect(download(`http://ana:se%40me@${host}/b`)).rejects.toMatchObject({
    code: "invalid",
    message: `fetching http://xxxxx:xxxxx@${host}/b: the server answered with status 404`,
  });
});

test("a download is decoded, and fails if it is cut or is not HTTP", async () => {
  const host = await serve(({ url }, response) => {
    if (url === "/gzip") response.writeHead(200, { "content-encoding": "gzip" }).end(gzipSync("a"));
    else response.writeHead(200, { "content-length": "9" }).write("a", () => response.destroy());
  });
  expect(await download(`http://${host}/gzip`)).toBe("a");
  await expect(download(`http://${host}/cut`)).rejects.toMatchObject({ code: "invalid" });
  await expect(download(`file://${file("root.crt")}`)).rejects.toThrow("not a valid HTTP");
});
