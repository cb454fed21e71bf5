/**
 * Measures what `shoal.http.login` costs a signed-in visitor. One proxy on loopback serves the same
 * task with and without the label. The task does almost nothing, so no real site loses a larger share.
 */
import { readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { loadavg } from "node:os";
import { must } from "../cluster-tests/lib/command.ts";
import { Workers } from "../src/features/http/node/adapters/workers.ts";
import { deriveCookieKey, signSiteCookie } from "../src/features/http/node/login-cookie.ts";
import { LoopbackProxy } from "../src/features/http/node/testing/loopback-proxy.ts";

/** Many short rounds make a change of the machine's load affect both sites alike. */
const rounds = 21;
const requestCount = 1_500;
const print = (line: string) => process.stdout.write(`${line}\n`);
const quantile = (values: number[], share: number) =>
  values.toSorted((a, b) => a - b)[Math.floor(values.length * share)] ?? 0;

const proxy = new LoopbackProxy();
const createTask = () =>
  createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", () => socket.write("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"));
  });

function readCpuMicroseconds(pid: number): number {
  return readdirSync(`/proc/${pid}/task`)
    .map((id) => Number.parseInt(readFileSync(`/proc/${pid}/task/${id}/schedstat`, "utf8"), 10))
    .reduce((sum, ns) => sum + ns / 1000, 0);
}

/** Returns the requests per second, and the proxy's CPU time for each in microseconds. */
async function measure(host: string, cookie: string, protocol: readonly string[]) {
  const target = [`--connect-to=127.0.0.1:${proxy.httpsPort}`, `https://${host}/`];
  const args = [...protocol, `-n${requestCount}`, "-H", `cookie: ${cookie}`, ...target];
  const { pid } = await new Workers(proxy.directory).findCurrent();
  const before = readCpuMicroseconds(pid);
  const output = await must("h2load", args);
  if (!output.includes(`status codes: ${requestCount} 2xx`)) throw new Error(output);
  proxy.output = "";
  const cpu = (readCpuMicroseconds(pid) - before) / requestCount;
  return { rate: Number(/([\d.]+) req\/s/.exec(output)?.[1]), cpu };
}

try {
  await proxy.start();
  const site = { secret: "staff" };
  const login = { rules: { needsLogin: true }, login: { site, allowedSubnets: null } } as const;
  await proxy.serve("open", "open.test", {}, createTask());
  await proxy.serve("staff", "staff.test", login, createTask());
  const key = deriveCookieKey(site);
  const value = signSiteCookie(key, "staff.test", "ana@example.com", Date.now() + 3_600_000);
  const own = `session=${"s".repeat(64)}; theme=dark`;
  for (const [name, protocol] of [
    ["HTTP/1.1, 10 connections", ["--h1", "-c10"]],
    ["HTTP/2, 10 connections with 10 streams", ["-c10", "-m10"]],
  ] as const) {
    const rows: Record<"rate" | "ratio" | "cpu" | "added", number>[] = [];
    const signIn = () => measure("staff.test", `${own}; ${key.name}=${value}`, protocol);
    for (let round = 0; round < rounds; round++) {
      const first = round % 2 === 0 ? await signIn() : null;
      const open = await measure("open.test", own, protocol);
      const { rate, cpu } = first ?? (await signIn());
      rows.push({ ...open, ratio: rate / open.rate, added: cpu - open.cpu });
    }
    const read = (column: keyof (typeof rows)[number], share = 0.5) =>
      quantile(
        rows.map((row) => row[column]),
        share,
      ).toFixed(column === "ratio" ? 2 : 0);
    print(`${name}: ${read("rate")}/s and ${read("cpu")} µs of the proxy's CPU without a login`);
    print(
      `  With it: ratio ${read("ratio")} (quartiles ${read("ratio", 0.25)} and ${read("ratio", 0.75)}), ${read("added")} µs more`,
    );
  }
  print(`Load average: ${loadavg()[0]?.toFixed(1)}`);
} finally {
  await proxy.stop();
}
