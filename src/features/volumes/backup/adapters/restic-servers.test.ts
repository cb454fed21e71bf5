/** Runs the real restic against servers that the tests provide on the loopback interface. */
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { createServer, type IncomingMessage, type RequestListener, type Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { noProxies } from "../../../../model/proxies.ts";
import { runConfined } from "./confined-process.ts";
import { backupTimeouts } from "./limits.ts";
import { aRepository, setUpStore, signal } from "./testing/store-fixture.ts";

const s3Keys = ["AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=hunter2"];

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Serves a directory with restic's REST protocol. It never responds to the requests of `isIgnored`. */
function serveRest(root: string, isIgnored = (_: IncomingMessage) => false): RequestListener {
  return async (request, response) => {
    if (isIgnored(request)) return;
    const path = join(root, request.url ?? "");
    if (request.method === "POST") {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, await buffer(request));
    } else if (request.method === "DELETE") {
      rmSync(path);
    } else if (!existsSync(path)) {
      response.statusCode = 404;
    } else if (path.endsWith("/")) {
      response.setHeader("content-type", "application/vnd.x.restic.rest.v2");
      const describe = (name: string) => ({ name, size: statSync(join(path, name)).size });
      response.write(JSON.stringify(readdirSync(path).map(describe)));
    } else {
      const [, first = "0", last] = /(\d+)-(\d+)?/.exec(request.headers.range ?? "") ?? [];
      const content = readFileSync(path).subarray(Number(first), Number(last ?? Infinity) + 1);
      response.setHeader("content-length", content.length).write(content);
    }
    response.end();
  };
}

function failS3(status: number, code: string, message: string, requests: string[] = []) {
  return createServer((request, response) => {
    requests.push(`${request.method} ${request.url}`);
    response
      .writeHead(status)
      .end(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`);
  });
}

test.runIf(hasRootAndCore)(
  "a rejected S3 key is not mistaken for a missing repository",
  async () => {
    const { store, request } = setUpStore();
    const requests: string[] = [];
    const message = "The Access Key Id you provided does not exist in our records.";
    const address = await listen(failS3(403, "InvalidAccessKeyId", message, requests));
    const repository = aRepository(`s3:http://${address}/bucket`, ...s3Keys);
    await expect(store.backup({ ...request, repository }, signal)).rejects.toThrow(
      /^the server rejects the credentials in the secret \(restic snapshots: .*Access Key Id/,
    );
    expect(requests.filter((line) => line.startsWith("PUT"))).toEqual([]);
  },
);

test.runIf(hasRootAndCore).for([
  ["dns", "bucket.s3.invalid/"],
  ["path", "s3.invalid/bucket/"],
])("restic uses the daemon's proxy, and the bucket lookup %s", async ([lookup, prefix]) => {
  const requests: string[] = [];
  const httpProxy = await listen(
    failS3(404, "NoSuchKey", "The specified key does not exist.", requests),
  );
  const store = setUpStore().createStore({ proxies: { ...noProxies, httpProxy } });
  const settings = [...s3Keys, "AWS_REGION=us-east-1", `S3_BUCKET_LOOKUP=${lookup}`];
  const snapshots = store.snapshots(aRepository("s3:http://s3.invalid/bucket", ...settings), "db");
  await expect(snapshots).rejects.toThrow("the repository does not exist");
  expect(requests).toContain(`HEAD http://${prefix}config`);
});

test.runIf(hasRootAndCore)(
  "a REST server with a login and a private certificate authority receives a backup",
  async () => {
    const { root, store, request, shell } = setUpStore();
    shell(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test \\
    -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem 2>/dev/null; echo rows >db/file`);
    const [key, cert] = ["key.pem", "cert.pem"].map((name) =>
      readFileSync(join(root, name), "utf8"),
    );
    const serve = serveRest(root);
    const server = createTlsServer({ key, cert }, (incoming, response) => {
      const isKnown = incoming.headers.authorization === `Basic ${btoa("ana:p@ss/word")}`;
      return isKnown ? serve(incoming, response) : response.writeHead(401).end();
    });
    const location = `rest:https://${await listen(server)}/repo/`;
    const settings = [`CA_CERTIFICATE="${cert}"`, "RESTIC_REST_USERNAME=ana"];
    const repository = aRepository(location, ...settings, "RESTIC_REST_PASSWORD=p@ss/word");
    const { snapshot } = await store.backup({ ...request, repository }, signal);
    expect(await store.verify({ ...request, repository, snapshot }, signal)).toBeNull();

    const wrong = store.snapshots(
      aRepository(location, ...settings, "RESTIC_REST_PASSWORD=hunter2"),
      "db",
    );
    await expect(wrong).rejects.toThrow("the server rejects the credentials");
    await expect(wrong).rejects.not.toThrow("hunter2");
  },
);

test.runIf(hasRootAndCore)(
  "a list fails if the server accepts the connection and stays silent",
  async () => {
    const store = setUpStore().createStore({ timeouts: { ...backupTimeouts, listMs: 500 } });
    const repository = aRepository(`rest:http://${await listen(createServer(() => {}))}/`);
    await expect(store.snapshots(repository, "db")).rejects.toThrow("no response within 500ms");
  },
);

test.runIf(hasRootAndCore)(
  "a backup, a restore and a check fail if the server falls silent",
  async () => {
    const { root, store, request, createStore, shell } = setUpStore();
    let isSilent = false;
    const server = createServer(
      serveRest(root, ({ url }) => isSilent && /\/data\/./.test(url ?? "")),
    );
    const job = {
      ...request,
      repository: aRepository(`rest:http://${await listen(server)}/repo/`),
    };
    shell("echo rows >db/file; mkdir restored");
    const { snapshot } = await store.backup(job, signal);
    shell("echo more >db/file");
    isSilent = true;
    const impatient = createStore({ timeouts: { ...backupTimeouts, stallMs: 2_000 } });
    const results = await Promise.allSettled([
      impatient.backup(job, signal),
      impatient.restore({ ...job, snapshot, directory: join(root, "restored") }, signal),
      impatient.maintain({ ...job, part: { number: 1, count: 1 } }, signal),
    ]);
    expect(results).toMatchObject(
      ["backup", "restore", "check"].map((command) => ({
        reason: { message: `restic ${command}: no progress for 2s` },
      })),
    );
  },
);

test.runIf(hasRootAndCore)(
  "a program that only prints has stalled, and one that works has not",
  async () => {
    let activities = 0;
    const watch = { stallMs: 1_000, onActivity: () => activities++ };
    const run = (script: string) =>
      runConfined({ argv: [process.execPath, "-e", script], signal, watch });
    const printing = await run("setInterval(() => console.log('status'.repeat(1000)), 200)");
    expect(printing).toEqual({ exitCode: 1, errorOutput: "no progress for 1s" });
    activities = 0;
    const write = "fs.writeFileSync('/dev/null', Buffer.alloc(9999))";
    const working = await run(`setInterval(() => ${write}, 100); setTimeout(process.exit, 2500)`);
    expect([working.exitCode, activities > 1]).toEqual([0, true]);
  },
);
