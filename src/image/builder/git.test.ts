import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Downloader } from "../../io/http-client/download.ts";
import { fetchRepository } from "./git.ts";

const downloader = { gitEnvironment: () => ({}) } as unknown as Downloader;

async function startServer(serve: (socket: Socket, root: string) => void) {
  const root = mkdtempSync(join(tmpdir(), "shoal-git-"));
  const server = createServer({ pauseOnConnect: true }, (socket) => serve(socket, root));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    rmSync(root, { recursive: true, force: true });
  });
  const url = `git://127.0.0.1:${(server.address() as AddressInfo).port}`;
  let count = 0;
  const fetch = (
    name: string,
    signal = new AbortController().signal,
    commit: string | null = null,
  ) => {
    const options = { keepsHistory: false, commit };
    return fetchRepository(downloader, `${url}/${name}`, join(root, `${count++}`), options, signal);
  };
  return { root, fetch };
}

test("a repository is fetched, and a failure has git's reason", async () => {
  const { root, fetch } = await startServer((socket, directory) => {
    const args = ["daemon", "--inetd", "--export-all", `--base-path=${directory}`];
    spawn("git", args, { stdio: [socket, socket, "ignore"] }).once("exit", () => socket.destroy());
  });
  const commit = "git -c user.name=a -c user.email=a@example.com commit -qm first";
  const script = `git init -q app; cd app; echo hello >file; git add file; ${commit}`;
  execFileSync("sh", ["-ec", script], { cwd: root, stdio: "ignore" });
  expect(readFileSync(join(await fetch("app"), "file"), "utf8")).toBe("hello\n");
  await expect(fetch("other")).rejects.toThrow(/^fetching git:.*not exported/s);
  await expect(fetch("app", undefined, "0000000")).rejects.toThrow("expected checksum to match");
  await expect(fetch("app?branch=main")).rejects.toThrow("write ADDRESS#REFERENCE:DIRECTORY");
});

test("canceling a build ends a fetch from a silent server", async () => {
  const controller = new AbortController();
  let closed: Promise<unknown> | null = null;
  const { fetch } = await startServer((socket) => {
    closed = new Promise((resolve) => socket.on("error", () => {}).once("close", resolve));
    socket.resume();
    controller.abort(new Error("canceled"));
  });
  await expect(fetch("app", controller.signal)).rejects.toThrow("canceled");
  await expect(closed).resolves.toBeDefined();
});
