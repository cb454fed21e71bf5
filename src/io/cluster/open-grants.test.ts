import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import { silentLog } from "../../lib/log.ts";
import { settle } from "../../worker/testing/fake-clock.ts";
import { OpenGrants, type Peer } from "./open-grants.ts";

test.for([
  ["manager", "demoted", true],
  ["raft", "demoted", true],
  ["member", "demoted", false],
  ["member", "forbidden", true],
  ["manager", "unavailable", false],
  ["node", "forbidden", false],
] as const)(
  "a connection that needs the right %s, whose peer is %s, is closed: %s",
  async ([need, event, isClosed]) => {
    let error: Error | null = null;
    let notify = (_demoted: ReadonlySet<string>) => {};
    const grants = new OpenGrants(
      {
        check: async ({ nodeId }) =>
          error !== null && nodeId === "n1" ? Promise.reject(error) : undefined,
        onChange(listener) {
          notify = listener;
          return () => {};
        },
      },
      silentLog,
    );
    const [affected, other] = [new PassThrough(), new PassThrough()];
    await grants.grant({ nodeId: "n1" } as Peer, need, affected);
    await grants.grant({ nodeId: "n2" } as Peer, need, other);
    if (event !== "demoted") error = failure(event, "the check failed");
    notify(new Set(event === "demoted" ? ["n1"] : []));
    await settle();
    expect([affected.destroyed, other.destroyed]).toEqual([isClosed, false]);
  },
);
