/**
 * Sends a steady stream of HTTP requests from a network namespace, each on a new connection, and
 * counts the responses.
 */
import { spawn } from "node:child_process";
import { netnsFile } from "../../src/tools/machine/netns/network.ts";

export interface LoadReport {
  readonly answered: number;
  readonly failed: number;
  /** Descriptions of the first few failures. */
  readonly failures: readonly string[];
  /** The distinct response bodies. The test web tasks respond with their hostname. */
  readonly bodies: readonly string[];
}

/** The number of concurrent requests. */
const lanes = 4;
/** The delay between two requests of one concurrent client. */
const pauseMs = 5;
/** The timeout for one request. */
const requestMs = 5_000;
/** The maximum duration, after which a load that was never stopped exits. */
const longestMs = 120_000;

/**
 * The source of the load generator, which runs in the namespace. It takes the URLs as arguments and
 * exits when its stdin closes.
 */
const program = `
  import { get } from "node:http";
  const urls = process.argv.slice(1);
  console.log("on");
  const failures = [], bodies = new Set();
  let answered = 0, failed = 0, on = true, turn = 0;
  process.stdin.on("end", () => (on = false)).resume();
  setTimeout(() => (on = false), ${longestMs}).unref();
  const once = (url) => new Promise((resolve, reject) => {
    const asked = get(url, { agent: false, timeout: ${requestMs} }, (response) => {
      let text = "";
      response.on("data", (part) => (text += part)).once("error", reject);
      response.once("end", () => response.statusCode === 200 ? resolve(text.trim()) : reject(new Error(String(response.statusCode))));
    });
    asked.once("timeout", () => asked.destroy(new Error("no answer in time"))).once("error", reject);
  });
  await Promise.all(Array.from({ length: ${lanes} }, async () => {
    while (on) {
      const url = urls[turn++ % urls.length];
      try { bodies.add(await once(url)); answered++; }
      catch (error) { failed++; if (failures.length < 5) failures.push(new Date().toISOString() + " " + url + ": " + error.message); }
      await new Promise((next) => setTimeout(next, ${pauseMs}));
    }
  }));
  console.log(JSON.stringify({ answered, failed, failures, bodies: [...bodies] }));
`;

/**
 * Requests the URLs in rotation. Returns a function that stops the load and returns the results.
 */
export async function startLoad(
  netns: string,
  urls: readonly string[],
): Promise<() => Promise<LoadReport>> {
  const child = spawn(
    "nsenter",
    [
      `--net=${netnsFile(netns)}`,
      "--",
      process.execPath,
      "--input-type=module",
      "-e",
      program,
      ...urls,
    ],
    { stdio: ["pipe", "pipe", "inherit"] },
  );
  let text = "";
  const ended = new Promise<void>((resolve) => child.once("close", () => resolve()));
  await new Promise<void>((resolve) => {
    child.stdout.on("data", (part) => {
      text += String(part);
      resolve();
    });
  });
  return async () => {
    child.stdin.end();
    await ended;
    return JSON.parse(text.split("\n")[1] ?? "") as LoadReport;
  };
}
