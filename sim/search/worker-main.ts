/** The program of a worker. Its arguments are the ID of the search's process and a directory that it made. */
import { Worker as Thread } from "node:worker_threads";
import type { Case, Failure } from "./cases.ts";
import { runCase } from "./run-case.ts";
import type { Reply } from "./worker.ts";

// A seed in an endless loop would keep the main thread from noticing that the search was killed.
const watchdog = `
  const { parent, directory } = require("node:worker_threads").workerData;
  setInterval(() => {
    if (process.ppid === parent) return;
    try {
      require("node:fs").rmSync(directory, { recursive: true, force: true });
    } finally {
      process.kill(process.pid, "SIGKILL");
    }
  }, 500);`;
const workerData = { parent: Number(process.argv[2]), directory: process.argv[3] };
new Thread(watchdog, { eval: true, workerData, execArgv: [] });

function reply(failure: Failure | null): void {
  const message: Reply = { failure, memoryBytes: process.memoryUsage.rss() };
  // If the search is gone, the watchdog ends this process.
  process.send?.(message, undefined, {}, () => {});
}

process.on("message", (one) => void runCase(one as Case).then(reply));
reply(null);
