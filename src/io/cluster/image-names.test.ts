// Verifies that a node can resolve an image name in any session state. Client and server are
// connected by manually driven channels.
import { expect, test } from "vitest";
import { managersToQuery } from "../../image/distribution/peers.ts";
import { silentLog } from "../../lib/log.ts";
import { createTestChannel } from "../../manager/testing/channel.ts";
import { testNode } from "../../manager/testing/rows.ts";
import type { Node } from "../../model/node.ts";
import type { NamedImage, ToAgent, ToManager } from "../../wire/session.ts";
import { type FindImage, ImageNameClient, ImageNameServer } from "./image-names.ts";

const platform = "linux/amd64";
const never = new AbortController().signal;
const welcome = { kind: "welcome", session: "s", heartbeatMs: 1_000 } as const;
const image = (id: string): NamedImage => ({ id, createdAt: 1 });
const question = (sequence: number, name: string) =>
  ({ kind: "find-image", sequence, name, platform }) as const;

function nodeEnd() {
  const client = new ImageNameClient(async () => image("without session"));
  const wire = createTestChannel<ToManager, ToAgent>();
  const agent = client.wrapChannel(wire.channel);
  const heard: string[] = [];
  agent.onMessage(({ kind }) => heard.push(kind));
  agent.onClose(() => heard.push("closed"));
  return {
    wire,
    heard,
    find: (name: string, signal = never) => client.find(name, platform, signal),
  };
}

function leaderEnd(server: ImageNameServer) {
  const wire = createTestChannel<ToAgent, ToManager>();
  const answers: (() => void)[] = [];
  const dispatcher = server.wrapChannel({
    ...wire.channel,
    send(message) {
      wire.channel.send(message);
      answers.shift()?.();
    },
  });
  const heard: unknown[] = [];
  dispatcher.onMessage((message) => heard.push(message));
  const ask = (sequence: number, name: string) =>
    new Promise<void>((resolve) => {
      answers.push(resolve);
      wire.deliver(question(sequence, name));
    });
  return { wire, dispatcher, heard, ask };
}

test("matches each response to its request, and hides it from the agent", async () => {
  const { wire, heard, find } = nodeEnd();
  wire.deliver({ ...welcome, findsImages: true });
  const found = Promise.all([find("a"), find("b")]);
  expect(wire.sent).toEqual([question(1, "a"), question(2, "b")]);
  wire.deliver({ kind: "image-found", sequence: 2, image: null });
  wire.deliver({ kind: "image-found", sequence: 1, image: image("a") });
  expect(await found).toEqual([image("a"), null]);
  expect(heard).toEqual(["welcome"]);
});

test("does not query a leader of an earlier release over the session", async () => {
  const { wire, find } = nodeEnd();
  wire.deliver(welcome);
  expect(await find("a")).toEqual(image("without session"));
  expect(wire.sent).toEqual([]);
});

test("queries the managers directly once the session has closed", async () => {
  const { wire, heard, find } = nodeEnd();
  wire.deliver({ ...welcome, findsImages: true });
  const open = find("a");
  wire.hangUp();
  expect([await open, await find("b")]).toEqual([0, 1].map(() => image("without session")));
  expect(heard).toEqual(["welcome", "closed"]);
});

test("a stopped task does not wait for the response", async () => {
  const { wire, find } = nodeEnd();
  wire.deliver({ ...welcome, findsImages: true });
  const stop = new AbortController();
  const found = find("a", stop.signal);
  stop.abort(new Error("stopped"));
  await expect(found).rejects.toThrow("stopped");
});

test("concurrent requests share one search, and a later request starts a new one", async () => {
  let searches = 0;
  const find: FindImage = async (name) => image(`${name} ${++searches}`);
  const server = new ImageNameServer(find, silentLog);
  const [one, other] = [leaderEnd(server), leaderEnd(server)];
  one.dispatcher.send(welcome);
  await Promise.all([one.ask(1, "a"), other.ask(7, "a")]);
  await other.ask(8, "a");
  expect(one.wire.sent).toEqual([
    { ...welcome, findsImages: true },
    { kind: "image-found", sequence: 1, image: image("a 1") },
  ]);
  expect(other.wire.sent).toEqual([
    { kind: "image-found", sequence: 7, image: image("a 1") },
    { kind: "image-found", sequence: 8, image: image("a 2") },
  ]);
  expect([...one.heard, ...other.heard]).toEqual([]);
});

test("responds when a search fails, and closes the session on a malformed request", async () => {
  const server = new ImageNameServer(() => Promise.reject(new Error("no manager")), silentLog);
  const { wire, heard, ask } = leaderEnd(server);
  await ask(1, "a");
  expect(wire.sent).toEqual([{ kind: "image-found", sequence: 1, image: null }]);
  wire.deliver(null as never);
  expect(heard).toEqual([null]);
  wire.deliver(question(2, 5 as never));
  expect(wire.closed()).toBe("find-image: the name and the platform must be strings");
});

test("the leader queries the other managers that are not down", () => {
  const manager = (id: string, state: Node["state"]) => ({
    ...testNode(id),
    state,
    manager: { raftId: id, address: `${id}:2377` },
  });
  const nodes = [
    manager("leader", "ready"),
    manager("ready", "ready"),
    manager("unknown", "unknown"),
    manager("down", "down"),
    testNode("worker"),
  ];
  expect(managersToQuery(nodes, "leader")).toEqual(["ready:2377", "unknown:2377"]);
});
