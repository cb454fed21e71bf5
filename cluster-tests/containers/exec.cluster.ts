/** Tests `docker exec` with a real container. Requires root, the built core and the Docker CLI. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";
import { runAtTerminal, runScript, startWithImage } from "./script-containers.ts";

const needsRoot = process.getuid?.() !== 0;

describe.skipIf(needsRoot)("docker exec (needs root)", () => {
  let node: LoneNode;
  let id: string;
  const run = async (...args: readonly string[]) => await node.dockerRun("exec", ...args);

  beforeAll(async () => {
    node = await LoneNode.create("exec");
    await startWithImage(node);
    id = await runScript(node, "box", "exec sleep 300", "-e", "A=1");
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("runs in the container with its environment, and returns the exit code", async () => {
    const script = 'echo "$A $B|$HOME|$PWD"; cat /proc/1/comm; echo no >&2; ulimit -n; exit 7';
    expect(await run("-e", "B=2", "-w", "/tmp", "box", "sh", "-c", script)).toEqual({
      code: 7,
      out: "1 2|/root|/tmp\nsleep\n1024\n",
      err: "no\n",
    });
    expect((await run("-u", "web", "box", "id")).out).toContain("uid=33(web) gid=34(web)");
    expect((await run("box", "hostname")).out).toBe(`${id.slice(0, 12)}\n`);
  });

  test("forwards stdin, including EOF", async () => {
    const text = "line\n".repeat(100_000);
    expect((await node.dockerWithInput(["exec", "-i", "box", "cat"], text)).out).toBe(text);
    expect((await node.dockerWithInput(["exec", "-i", "box", "wc", "-c"], text)).out.trim()).toBe(
      "500000",
    );
  });

  test("a command that cannot run fails with a shell's exit codes", async () => {
    expect(await run("box", "nosuch")).toMatchObject({
      code: 127,
      out: expect.stringContaining("executable file not found"),
    });
    expect(await run("box", "/etc/passwd")).toMatchObject({
      code: 126,
      out: expect.stringMatching(/permission denied/i),
    });
    expect((await run("-u", "eve", "box", "id")).err).toContain("unable to find user eve");
    expect((await run("nope", "id")).err).toContain("No such container: nope");
  });

  test("a detached exec keeps running", async () => {
    expect(await run("-d", "box", "sh", "-c", "echo x >/made")).toMatchObject({ code: 0, out: "" });
    await expect.poll(async () => (await run("box", "cat", "/made")).out).toBe("x\n");
  });

  test("a terminal has a size, and the detach keys leave the process running", async () => {
    const shell = runAtTerminal(node, ["exec", "-it", "box", "sh"]);
    let shown = "";
    shell.stdout?.on("data", (chunk) => {
      shown += chunk;
    });
    const closed = new Promise((resolve) => shell.on("close", resolve));
    await expect.poll(() => shown).toContain("#");
    shell.stdin?.write("stty size; echo $TERM; sleep 77\n");
    await expect.poll(() => shown).toMatch(/33 101\r\nxterm/);
    shell.stdin?.write("\u0010\u0011");
    await closed;
    expect((await run("box", "ps")).out).toContain("sleep 77");
  });
});
