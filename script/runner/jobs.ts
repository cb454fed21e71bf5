/** Divides the tests and checks of a plan into the jobs of the queue. */
import { type Durations, expectSeconds } from "./durations.ts";
import type { Plan, Selection } from "./plan.ts";
import type { Job } from "./queue.ts";
import { bootsGuests, type Kind, needsRegistries } from "./tiers.ts";

export type Check = keyof typeof checks;

export type PlannedJob = Job &
  (
    | { readonly check: Check }
    | { readonly kind: Kind; readonly files: readonly [Selection, ...Selection[]] }
  );

/** The builds and checks. Those of Cargo follow each other, because they lock one directory. */
const checks = {
  bundle: {},
  "cargo test --no-run": {},
  "cargo clippy": { after: "cargo test --no-run" },
  "cargo check": {},
  "cargo fmt": {},
  tsc: {},
  biome: {},
} as const;

/** Starting Vitest and loading the sources takes seconds, so short files share a job. */
const batchSecondsMax = 60;
/** Each job of the files that share a swarm creates it once. */
const sharedBatchSecondsMax = 240;

export function listJobs(plan: Plan, durations: Durations): readonly PlannedJob[] {
  const has = (...kinds: Kind[]) => plan.files.some(({ kind }) => kinds.includes(kind));
  const names: Check[] = [
    ...(has("cluster", "vm", "hosts") ? (["bundle"] as const) : []),
    ...(has("native") ? (["cargo test --no-run"] as const) : []),
    ...(plan.checks.includes("typescript") ? (["tsc", "biome"] as const) : []),
    ...(plan.checks.includes("rust")
      ? (["cargo fmt", "cargo clippy", "cargo check"] as const)
      : []),
  ];
  const checkJobs = names.map((check): PlannedJob => {
    const seconds = durations.short[check] ?? 1;
    return { name: check, load: "computing", seconds, check, ...checks[check] };
  });
  const groups = new Map<string, Selection[]>();
  for (const file of plan.files) {
    const key = describeSettings(file);
    groups.set(key, [...(groups.get(key) ?? []), file]);
  }
  const testJobs = [...groups.values()]
    .flatMap((files) => batch(files, durations))
    .map((files): PlannedJob => {
      const [{ kind, path }] = files;
      return {
        name: files.length === 1 ? path : `${path} and ${files.length - 1} more`,
        load: bootsGuests(kind) ? "exclusive" : kind === "cluster" ? "waiting" : "computing",
        seconds: files.reduce((sum, file) => sum + expectSeconds(file, durations), 0),
        after: kind === "native" ? "cargo test --no-run" : isOnNodes(kind) ? "bundle" : "",
        kind,
        files,
      };
    });
  return [...checkJobs, ...testJobs];
}

function isOnNodes(kind: Kind): boolean {
  return kind !== "unit" && kind !== "sim";
}

/** Only files with the same settings can run in one process. Each Rust program is its own. */
function describeSettings(file: Selection): string {
  const { kind, path, depth, filters, mocksModules, sharedWorkers } = file;
  if (kind === "native") return path;
  return JSON.stringify([kind, depth, filters, mocksModules, sharedWorkers, needsRegistries(file)]);
}

/** Keeps neighbors together, because they load the same sources. */
function batch(
  files: readonly Selection[],
  durations: Durations,
): readonly [Selection, ...Selection[]][] {
  const batches: [Selection, ...Selection[]][] = [];
  let open: { readonly files: Selection[]; seconds: number } | null = null;
  for (const file of files) {
    const seconds = bootsGuests(file.kind) ? 0 : expectSeconds(file, durations);
    const secondsMax = file.sharedWorkers === undefined ? batchSecondsMax : sharedBatchSecondsMax;
    if (open !== null && open.seconds + seconds <= secondsMax) {
      open.files.push(file);
      open.seconds += seconds;
      continue;
    }
    const next: [Selection, ...Selection[]] = [file];
    batches.push(next);
    if (seconds < secondsMax / 2) open = { files: next, seconds };
  }
  return batches;
}
