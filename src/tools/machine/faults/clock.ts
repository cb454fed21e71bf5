/**
 * Gives a netns machine its own wall clock with libfaketime. Time namespaces cannot do this, because
 * they do not shift CLOCK_REALTIME. The library also covers OpenSSL's checks of certificates.
 */
import { existsSync } from "node:fs";
import { failure } from "../../../lib/errors.ts";
import { pause } from "../process.ts";
import { saveAtomically } from "../store.ts";

/** How long a process uses an offset before it reads the file again. */
const cacheSeconds = 1;

/** Returns the path of libfaketime. Throws `failed-precondition` if it is not installed. */
export function findFakeTimeLibrary(): string {
  const triplet = `${process.arch === "arm64" ? "aarch64" : "x86_64"}-linux-gnu`;
  const library = [`/usr/lib/${triplet}`, "/usr/lib64", "/usr/lib"]
    .map((directory) => `${directory}/faketime/libfaketimeMT.so.1`)
    .find((path) => existsSync(path));
  if (library !== undefined) return library;
  throw failure("failed-precondition", "--fake-clock needs libfaketime; install that package");
}

/** Returns the environment that makes a process add the offset in `file` to its wall clock. */
export function fakeClockEnvironment(file: string): string[] {
  return [
    `LD_PRELOAD=${findFakeTimeLibrary()}`,
    `FAKETIME_TIMESTAMP_FILE=${file}`,
    `FAKETIME_CACHE_DURATION=${cacheSeconds}`,
    "FAKETIME_DONT_FAKE_MONOTONIC=1",
    "FAKETIME_FORCE_MONOTONIC_FIX=0",
    "NO_FAKE_STAT=1",
  ];
}

/** Sets the offset, and waits until the processes of a running machine use it. */
export async function setClockOffset(
  file: string,
  seconds: number,
  isRunning: boolean,
): Promise<void> {
  await saveAtomically(file, `${seconds < 0 ? "" : "+"}${seconds}\n`);
  // libfaketime compares whole seconds, so its cache lasts up to one second longer.
  if (isRunning) await pause((cacheSeconds + 1) * 1_000);
}
