import type { IncomingMessage } from "node:http";
import { expect, test } from "vitest";
import type { InstantMs } from "../lib/clock.ts";
import { FailedLookups, failedLookupMs } from "./failed-lookups.ts";

const from = (agent: string) => ({ raw: {} as IncomingMessage, headers: { "user-agent": agent } });
const docker = from("Docker-Client/28");

test("each failure counts once, for the same client and image, and only briefly", () => {
  let now = 0;
  const failures = new FailedLookups({ now: () => now as InstantMs });
  for (const reason of ["first", "second", "third"]) failures.add(docker, "db", reason);
  expect(failures.take(from("curl"), "db")).toBeUndefined();
  expect(failures.take(docker, "db:2")).toBeUndefined();
  expect(failures.take(docker, "docker.io/library/db:latest")).toBe("first");
  expect(failures.take(docker, "db")).toBe("second");
  now += failedLookupMs;
  expect(failures.take(docker, "db")).toBeUndefined();
});
