import { expect, test } from "vitest";
import { defaultClusterSpec } from "../model/defaults.ts";
import { raftTickWarnings } from "./raft-tick-warnings.ts";

test.each([
  [{}, []],
  [{ electionTick: 20 }, [expect.stringContaining("election tick (20) and heartbeat tick (1)")]],
  [{ heartbeatTick: 2 }, [expect.stringContaining("heartbeat tick (2) have no effect")]],
])("the warnings about the ticks %j", (ticks, warnings) => {
  expect(raftTickWarnings({ ...defaultClusterSpec, ...ticks })).toEqual(warnings);
});
