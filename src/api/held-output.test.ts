import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { delayOutput, losesEarlyOutput } from "./held-output.ts";
import { firstOutputMs } from "./limits.ts";

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout"] }));
afterEach(() => void vi.useRealTimers());

test("delays output until the client has had time to read the response headers, and loses none", async () => {
  const socket = new PassThrough();
  const held = delayOutput(socket);
  held.end("hello");
  vi.advanceTimersByTime(firstOutputMs - 1);
  expect(socket.readableLength).toBe(0);
  vi.advanceTimersByTime(1);
  expect(await text(socket)).toBe("hello");
});

test("only the Docker SDK for Python needs the workaround", () => {
  expect(losesEarlyOutput("docker-sdk-python/7.1.0")).toBe(true);
  expect(losesEarlyOutput("docker-compose/1.29.2 docker-py/5.0.3 Linux/6.1")).toBe(true);
  expect(losesEarlyOutput("Docker-Client/28.2.2 (linux)")).toBe(false);
  expect(losesEarlyOutput(undefined)).toBe(false);
});
