/** The command line of the judge. */
import { resolve } from "node:path";
import { inspect, parseArgs } from "node:util";
import { errorMessage } from "../../src/lib/errors.ts";
import { describeFailures, type Options, runSeeds } from "./run.ts";

const usage = `Usage:  node conformance/http-proxy/main.ts [OPTIONS]

Sends generated requests through Shoal's HTTP proxy, nginx and Traefik, and judges what happens.

  --seed N        The first seed (default 1)
  --seeds N       The number of seeds (default 100)
  --haproxy PATH  The HAProxy program (default /usr/sbin/haproxy)
  --checkout DIR  The checkout whose configuration is judged (default: the working directory)
  --alone         Leave out nginx and Traefik
  --verbose       Print each case, and what the clients and tasks have seen

The exit code is 1 if a seed fails, and 2 if the seeds cannot be run.`;

const print = (text: string) => process.stdout.write(`${text}\n`);

function parseCount(flag: string, text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new Error(`reading --${flag} ${text}: it must be a positive integer below one billion`);
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seed: { type: "string", default: "1" },
      seeds: { type: "string", default: "100" },
      haproxy: { type: "string", default: "/usr/sbin/haproxy" },
      checkout: { type: "string", default: "." },
      alone: { type: "boolean", default: false },
      verbose: { type: "boolean", default: false },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (values.help) {
    print(usage);
    return 0;
  }
  const abort = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => abort.abort());
  const options: Options = {
    signal: abort.signal,
    seed: parseCount("seed", values.seed),
    seeds: parseCount("seeds", values.seeds),
    haproxy: resolve(values.haproxy),
    checkout: values.checkout,
    isAlone: values.alone,
  };
  const totals = new Map<string, number>();
  let [failed, compared] = [0, 0];
  for await (const verdict of runSeeds(options)) {
    if (values.verbose) print(inspect(verdict, { depth: 6 }));
    const failures = describeFailures(verdict, options);
    if (failures !== null) print(failures);
    failed += Number(failures !== null);
    compared += Number(verdict.observations.length > 1);
    const kinds = verdict.findings.map(({ rule, excuse }) =>
      excuse === undefined ? `failed: ${rule}` : `intended: ${excuse}`,
    );
    for (const kind of new Set(kinds)) totals.set(kind, (totals.get(kind) ?? 0) + 1);
  }
  for (const kind of [...totals.keys()].toSorted()) {
    print(`${String(totals.get(kind)).padStart(6)} ${kind}`);
  }
  print(
    `${failed} of ${options.seeds} seeds failed. ${compared} were compared with nginx and Traefik.`,
  );
  return Number(failed > 0);
}

process.exitCode = await main().catch((error: unknown) => {
  process.stderr.write(`${errorMessage(error)}\n`);
  return 2;
});
