import { expect, test } from "vitest";
import { LogParser, mergeByTime } from "./page/log-lines.ts";

const entry = (second: number, task: string, text: string) =>
  `2026-01-01T00:00:0${second}.000000000Z com.docker.swarm.node.id=n1,com.docker.swarm.task.id=${task} ${text}\n`;

function frame(type: number, text: string): Buffer {
  const header = Buffer.from([type, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(Buffer.byteLength(text), 4);
  return Buffer.concat([header, Buffer.from(text)]);
}

test.each([1, 7, 1_000])("parses frames that arrive in chunks of %i bytes", (size) => {
  const bytes = Buffer.concat([
    frame(1, entry(2, "a", "\x1b[31mgrün\x1b[0m")),
    frame(2, entry(1, "b", "")),
    frame(3, "Error grabbing logs: node w1 is down\n"),
  ]);
  const parser = new LogParser();
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += size) {
    lines.push(...parser.push(bytes.subarray(offset, offset + size)));
  }
  expect(mergeByTime(lines, 10)).toMatchObject([
    { taskId: "b", nodeId: "n1", stream: "stderr", text: "" },
    { taskId: "a", nodeId: "n1", stream: "stdout", text: "grün" },
  ]);
  expect(parser.errors).toEqual(["Error grabbing logs: node w1 is down"]);
});

test("parses the unframed lines of a service with a terminal, and keeps the newest", () => {
  const text = entry(3, "a", "third\r") + entry(1, "b", "first") + entry(2, "b", "second");
  const lines = mergeByTime(new LogParser().push(Buffer.from(text)), 2);
  expect(lines.map((line) => line.text)).toEqual(["second", "third"]);
});
