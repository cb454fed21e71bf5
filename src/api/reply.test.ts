import { fastify } from "fastify";
import { expect, test } from "vitest";
import { silentLog } from "../lib/log.ts";
import { sendFailure } from "./reply.ts";

test.each([
  ["a canceled request", AbortSignal.abort().reason, "This operation was aborted", 0],
  ["a system error", new Error("read ECONNRESET"), "read: connection reset by peer", 1],
])(
  "%s is reported to the client, and logged only if unexpected",
  async (_name, error, message, count) => {
    const logged: unknown[] = [];
    const log = { ...silentLog, error: (fields: unknown) => void logged.push(fields) };
    const app = fastify().get("/", (_request, reply) => sendFailure(reply, error, log));
    expect((await app.inject("/")).json()).toMatchObject({ message });
    expect(logged).toHaveLength(count);
  },
);
