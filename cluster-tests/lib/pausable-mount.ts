/**
 * A FUSE file system on a node that stands for a file server. Every name in it is an empty
 * directory. While it is paused, it reads requests without answering them, so that its callers
 * sleep uninterruptibly and survive SIGKILL.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { LoneNode } from "./lone-node.ts";

/** Serves descriptor 7. The opcodes and layouts are those of linux/fuse.h, version 7.22. */
const server = `
const fs = require("node:fs");
const [LOOKUP, GETATTR, STATFS, INIT, OPENDIR, READDIR, RELEASEDIR] = [1, 3, 17, 26, 27, 28, 29];
const withoutReply = [2, 36, 42];
let held = null;
const inodes = new Map();
function attributes(size, offset, inode) {
  const body = Buffer.alloc(size);
  body.writeUInt32LE(inode, offset);
  body.writeUInt32LE(0o40755, offset + 60);
  body.writeUInt32LE(2, offset + 64);
  return body;
}
function answer(request) {
  const [opcode, inode] = [request.readUInt32LE(4), request.readUInt32LE(16)];
  let body = null;
  if (opcode === INIT) body = Buffer.from(new Uint32Array([7, 22, 0, 0, 0, 4096]).buffer);
  if (opcode === GETATTR) body = attributes(104, 16, inode);
  if (opcode === STATFS) body = Buffer.alloc(80);
  if (opcode === OPENDIR) body = Buffer.alloc(16);
  if (opcode === READDIR || opcode === RELEASEDIR) body = Buffer.alloc(0);
  if (opcode === LOOKUP) {
    const key = inode + request.toString("utf8", 40);
    if (!inodes.has(key)) inodes.set(key, inodes.size + 2);
    body = attributes(128, 40, inodes.get(key));
    body.writeUInt32LE(inodes.get(key), 0);
  }
  const header = Buffer.alloc(16);
  header.writeUInt32LE(16 + (body?.length ?? 0), 0);
  header.writeInt32LE(body === null ? -38 : 0, 4);
  request.copy(header, 8, 8, 16);
  if (!withoutReply.includes(opcode)) fs.writeSync(7, Buffer.concat([header, body ?? Buffer.alloc(0)]));
}
function serve() {
  fs.read(7, Buffer.alloc(65536), 0, 65536, null, (error, length, buffer) => {
    if (error?.code === "ENODEV") return;
    if (!error && held) held.push(buffer.subarray(0, length));
    else if (!error) answer(buffer.subarray(0, length));
    serve();
  });
}
serve();
process.stdin.on("end", () => process.kill(process.pid, "SIGKILL")).on("data", (command) => {
  held ??= [];
  if (String(command) === "resume") held = held.forEach(answer) ?? null;
  console.log("done");
});
console.log("ready");`;

export interface PausableMount {
  pause(): Promise<void>;
  resume(): Promise<void>;
}

/** The file system ends with the node. */
export async function mountPausable(node: LoneNode, path: string): Promise<PausableMount> {
  const options = "fd=7,rootmode=40000,user_id=0,group_id=0,allow_other";
  const script = `mkdir -p "$1"; exec 7<>/dev/fuse; mount -i -t fuse -o ${options} nas "$1" && exec "$2" -e "$3"`;
  const child = spawn(
    "nsenter",
    node.enter("sh", "-c", script, "sh", path, process.execPath, server),
    {
      stdio: ["pipe", "pipe", "inherit"],
    },
  );
  const acknowledged = () => once(child.stdout, "data", { signal: AbortSignal.timeout(20_000) });
  const send = async (command: string) => {
    child.stdin.write(command);
    await acknowledged();
  };
  await acknowledged();
  return { pause: () => send("pause"), resume: () => send("resume") };
}
