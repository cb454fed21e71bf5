/**
 * Docker's API as dockerode drives it, against the engine whose socket is the first argument. It is copied beside an
 * installed dockerode and run there: the project itself does not depend on it.
 */
const Docker = require("dockerode");
const assert = require("node:assert/strict");
const { mkdtempSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { PassThrough } = require("node:stream");

/** Longest that one test may take, in milliseconds. */
const testMaxMs = 60_000;
const d = new Docker({ socketPath: process.argv[2] });

async function text(stream) {
  let all = "";
  for await (const chunk of stream) all += chunk;
  return all;
}

const image = "busybox:latest";
const tests = {
  async run() {
    const o = new PassThrough();
    const p = text(o);
    const [r, c] = await d.run(image, ["sh", "-c", "echo hi"], o);
    assert.equal(r.StatusCode, 0);
    o.end();
    assert.match(await p, /hi/);
    await c.remove();
  },
  async runDemux() {
    const a = new PassThrough(),
      b = new PassThrough();
    const [x, y] = [text(a), text(b)];
    const [r, c] = await d.run(image, ["sh", "-c", "echo out; echo err >&2; exit 3"], [a, b], {
      Tty: false,
    });
    assert.equal(r.StatusCode, 3);
    a.end();
    b.end();
    assert.deepEqual([await x, await y], ["out\n", "err\n"]);
    await c.remove();
  },
  async streamsWithoutHijack() {
    const c = await d.createContainer({ Image: image, Cmd: ["cat"], OpenStdin: true });
    await c.start();
    const exec = await c.exec({ Cmd: ["cat"], AttachStdin: true, AttachStdout: true });
    const attached = await c.attach({ stream: true, stdin: true, stdout: true });
    for (const stream of [attached, await exec.start({ stdin: true })]) {
      const echoed = new Promise((resolve) => {
        stream.on("data", (chunk) => String(chunk).includes("hello") && resolve());
      });
      stream.write("hello\n");
      await echoed;
    }
    await c.remove({ force: true });
  },
  async buildWithBuildkit() {
    const context = mkdtempSync(join(tmpdir(), "dockerode-"));
    writeFileSync(join(context, "Dockerfile"), `FROM ${image}\nLABEL built=yes\n`);
    await text(await d.buildImage({ context, src: ["Dockerfile"] }, { t: "kit", version: "2" }));
    rmSync(context, { recursive: true });
    assert.equal((await d.getImage("kit").inspect()).Config.Labels.built, "yes");
    await d.getImage("kit").remove();
  },
  async attachStdin() {
    const c = await d.createContainer({
      Image: image,
      Cmd: ["cat"],
      OpenStdin: true,
      StdinOnce: true,
      AttachStdin: true,
      AttachStdout: true,
    });
    const s = await c.attach({
      stream: true,
      stdin: true,
      stdout: true,
      stderr: true,
      hijack: true,
    });
    const o = new PassThrough();
    const t = text(o);
    c.modem.demuxStream(s, o, o);
    s.on("end", () => o.end());
    await c.start();
    s.write("hello");
    s.end();
    assert.equal(await t, "hello");
    assert.equal((await c.wait()).StatusCode, 0);
    await c.remove();
  },
  async attachTty() {
    const c = await d.createContainer({ Image: image, Cmd: ["sh"], OpenStdin: true, Tty: true });
    const s = await c.attach({ stream: true, stdin: true, stdout: true, hijack: true });
    await c.start();
    await c.resize({ h: 20, w: 70 });
    s.write("stty size; exit\n");
    assert.match(await text(s), /20 70/);
    await c.remove({ force: true });
  },
  async lifecycle() {
    const c = await d.createContainer({
      Image: image,
      Cmd: ["sleep", "100"],
      name: "ode",
      Labels: { a: "b" },
    });
    await c.start();
    await assert.rejects(c.start(), { statusCode: 304 });
    assert.equal((await c.inspect()).State.Running, true);
    assert.equal((await c.top()).Processes.length, 1);
    await c.pause();
    await c.unpause();
    await c.restart({ t: 0 });
    await c.rename({ name: "ode2" });
    await c.update({ Memory: 67108864, MemorySwap: -1 });
    const found = await d.listContainers({ filters: { label: ["a=b"] } });
    assert.equal(found.length, 1);
    assert.deepEqual(found[0].Names, ["/ode2"]);
    const st = await c.stats({ stream: false });
    assert.ok(st.memory_stats.usage > 0);
    const ss = await c.stats({ stream: true });
    const one = await new Promise((r) => ss.once("data", r));
    JSON.parse(one);
    ss.destroy();
    await c.kill({ signal: "SIGKILL" });
    await assert.rejects(c.kill(), { statusCode: 409 });
    await assert.rejects(c.stop(), { statusCode: 304 });
    await c.remove({ v: true });
    await assert.rejects(c.inspect(), { statusCode: 404 });
  },
  async exec() {
    const c = await d.createContainer({ Image: image, Cmd: ["sleep", "100"] });
    await c.start();
    const e = await c.exec({
      Cmd: ["sh", "-c", "cat; echo $X; exit 4"],
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      Env: ["X=y"],
    });
    const s = await e.start({ hijack: true, stdin: true });
    const o = new PassThrough();
    const t = text(o);
    d.modem.demuxStream(s, o, o);
    s.on("end", () => o.end());
    s.write("in\n");
    s.end();
    assert.equal(await t, "in\ny\n");
    assert.equal((await e.inspect()).ExitCode, 4);
    const e2 = await c.exec({ Cmd: ["echo", "plain"], AttachStdout: true });
    assert.match(await text(await e2.start({})), /plain/);
    await c.remove({ force: true });
  },
  async logs() {
    const c = await d.createContainer({
      Image: image,
      Cmd: ["sh", "-c", "for i in 1 2 3; do echo $i; done"],
    });
    await c.start();
    await c.wait();
    const b = await c.logs({ stdout: true, stderr: true, tail: 2 });
    assert.ok(Buffer.isBuffer(b));
    assert.match(b.toString(), /2\n.*3\n/s);
    const f = await c.logs({ follow: true, stdout: true });
    assert.match(await text(f), /1\n/);
    await c.remove();
  },
  async archive() {
    const c = await d.createContainer({ Image: image, Cmd: ["true"] });
    const a = await c.getArchive({ path: "/etc/passwd" });
    const chunks = [];
    for await (const x of a) chunks.push(x);
    const tar = Buffer.concat(chunks);
    assert.match(tar.toString(), /root:x/);
    await c.putArchive(tar, { path: "/tmp" });
    const info = await c.infoArchive({ path: "/tmp/passwd" });
    assert.ok(info.headers["x-docker-container-path-stat"]);
    assert.ok((await c.changes()).length > 0);
    const ex = await c.export();
    assert.ok((await text(ex)).length > 1000);
    await c.remove();
  },
  async images() {
    const c = await d.createContainer({ Image: image, Cmd: ["true"] });
    const r = await c.commit({ repo: "ode", tag: "1" });
    assert.ok(r.Id);
    const i = d.getImage("ode:1");
    assert.ok((await i.inspect()).Size > 0);
    assert.ok((await i.history()).length > 0);
    await i.tag({ repo: "ode", tag: "2" });
    const s = await i.get();
    const chunks = [];
    for await (const x of s) chunks.push(x);
    const tar = Buffer.concat(chunks);
    await c.remove();
    await i.remove();
    await d.getImage("ode:2").remove();
    const l = await d.loadImage(tar);
    await new Promise((res, rej) => d.modem.followProgress(l, (e, o) => (e ? rej(e) : res(o))));
    assert.ok(await d.getImage("ode:1").inspect());
    await d.getImage("ode:1").remove();
  },
  async build() {
    const dir = mkdtempSync(join(tmpdir(), "ode-"));
    writeFileSync(join(dir, "Dockerfile"), "FROM busybox:latest\nCOPY f /f\nRUN cat /f\n");
    writeFileSync(join(dir, "f"), "content\n");
    const s = await d.buildImage(
      { context: dir, src: ["Dockerfile", "f"] },
      { t: "ode:b", nocache: true },
    );
    const out = await new Promise((res, rej) =>
      d.modem.followProgress(s, (e, o) => (e ? rej(e) : res(o))),
    );
    assert.match(out.map((x) => x.stream || "").join(""), /content/);
    await d.getImage("ode:b").remove();
    rmSync(dir, { recursive: true });
  },
  async networks() {
    const n = await d.createNetwork({ Name: "oden", Driver: "bridge", Labels: { x: "y" } });
    const c = await d.createContainer({
      Image: image,
      Cmd: ["sleep", "100"],
      HostConfig: { NetworkMode: "none" },
    });
    await c.remove();
    const c2 = await d.createContainer({ Image: image, Cmd: ["sleep", "100"] });
    await c2.start();
    await n.connect({ Container: c2.id, EndpointConfig: { Aliases: ["q"] } });
    assert.ok((await n.inspect()).Containers[c2.id]);
    await n.disconnect({ Container: c2.id });
    await c2.remove({ force: true });
    await n.remove();
  },
  async volumes() {
    await d.createVolume({ Name: "odev" });
    const { Volumes } = await d.listVolumes();
    assert.ok(Volumes.some((v) => v.Name === "odev"));
    await d.getVolume("odev").remove();
  },
  async events() {
    const e = await d.getEvents({ filters: { type: ["volume"] } });
    const got = new Promise((r) => e.once("data", r));
    await d.createVolume({ Name: "odee" });
    assert.match((await got).toString(), /odee/);
    e.destroy();
    await d.getVolume("odee").remove();
  },
  async system() {
    assert.ok((await d.info()).ID);
    assert.ok((await d.version()).ApiVersion);
    assert.equal((await d.ping()).toString(), "OK");
    assert.ok((await d.df()).Images);
  },
  async prune() {
    await d.pruneContainers();
    await d.pruneNetworks();
    await d.pruneVolumes();
    await d.pruneImages();
  },
  async abort() {
    const ac = new AbortController();
    const c = await d.createContainer({ Image: image, Cmd: ["sleep", "100"] });
    await c.start();
    const w = c.wait({ abortSignal: ac.signal });
    setTimeout(() => ac.abort(), 200);
    await assert.rejects(w);
    await c.remove({ force: true });
  },
  async swarm() {
    await d.swarmInit({ ListenAddr: "127.0.0.1:2377", AdvertiseAddr: "127.0.0.1" });
    try {
      const s = await d.createService({
        Name: "odes",
        TaskTemplate: { ContainerSpec: { Image: image, Command: ["sleep", "100"] } },
        Mode: { Replicated: { Replicas: 1 } },
      });
      assert.ok(s.id);
      assert.equal((await d.listServices()).length, 1);
      assert.ok(Array.isArray(await d.listTasks()));
      const sv = await s.inspect();
      await s.update({ ...sv.Spec, version: sv.Version.Index });
      const secret = await d.createSecret({ Name: "s", Data: "eA==" });
      await secret.remove();
      assert.equal((await d.listNodes()).length, 1);
      await s.remove();
    } finally {
      await d.swarmLeave({ force: true });
    }
  },
};
async function main() {
  let failed = 0;
  for (const [name, run] of Object.entries(tests)) {
    let timer;
    const late = new Promise((_, reject) => {
      timer = setTimeout(() => reject(new Error("it takes too long")), testMaxMs);
    });
    try {
      await Promise.race([run(), late]);
    } catch (error) {
      failed++;
      process.stdout.write(`FAILED ${name}: ${error.message.split("\n")[0]}\n`);
    }
    clearTimeout(timer);
  }
  process.stdout.write(`${Object.keys(tests).length - failed} passed, ${failed} failed\n`);
  process.exit(failed === 0 ? 0 : 1);
}
void main();
