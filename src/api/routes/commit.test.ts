/**
 * Tests that `docker commit` options reach the backend, using requests as the Docker CLI and client
 * libraries send them.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { serve, type TestServer } from "../testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const plain = { reference: null, comment: "", author: "", pause: true, changes: [], config: null };
test.each([
  ["", null, plain],
  ["&repo=a/b&tag=1&comment=m&author=me", null, { reference: "a/b:1", comment: "m", author: "me" }],
  ["&repo=a&pause=0", null, { reference: "a", pause: false }],
  ["&changes=ENV+A=1&changes=USER+u", null, { changes: ["ENV A=1", "USER u"] }],
  [
    "",
    { Cmd: ["x"], ExposedPorts: { "80/tcp": {} }, Volumes: { "/v": {} }, Tty: true },
    { config: { command: ["x"], exposedPorts: ["80/tcp"], volumes: ["/v"] } },
  ],
])("commits with %j and %j", async (query, body, request) => {
  const answer = await served.call("POST", `/commit?container=c${query}`, body ?? undefined);
  expect([answer.status, answer.json()]).toEqual([201, { Id: `sha256:${"d".repeat(64)}` }]);
  expect(served.state.calls.at(-1)).toMatchObject({
    name: "containers.commit",
    value: { id: "c", request },
  });
});
