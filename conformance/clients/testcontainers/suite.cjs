/** Tests an engine with Testcontainers for Node.js. `script/conformance testcontainers` runs it. */
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { PassThrough } = require("node:stream");
const { text } = require("node:stream/consumers");
const { pipeline } = require("node:stream/promises");
const { test } = require("node:test");
const tar = require("tar-stream");
const { DockerComposeEnvironment, GenericContainer, Network, Wait } = require("testcontainers");

const testMsMax = 120_000;
const serve = "echo page > /www/index.html; exec httpd -f -h /www";

/** Defines a test whose `start` also stops the container or network when the test ends. */
function check(name, body) {
  test(name, { timeout: testMsMax }, async (context) => {
    const started = [];
    context.after(async () => {
      for (const item of started.reverse()) await item.stop();
    });
    await body(async (definition) => {
      started.push(await definition.start());
      return started.at(-1);
    });
  });
}

const shell = (script = "sleep 600") =>
  new GenericContainer("busybox:latest").withCommand(["sh", "-c", script]);
const output = async (container, script) => (await container.exec(["sh", "-c", script])).output;
const get = async (container, host = container.getHost()) =>
  (await fetch(`http://${host}:${container.getMappedPort(80)}`)).text();

check("copies content, files, directories and archives into a container", async (start) => {
  const container = await start(
    shell()
      .withCopyContentToContainer([{ content: "before", target: "/new/a", mode: 0o750 }])
      .withCopyDirectoriesToContainer([{ source: "project", target: "/project" }]),
  );
  await container.copyFilesToContainer([{ source: "pom.xml", target: "/tmp/pom" }]);
  const archive = tar.pack();
  archive.entry({ name: "b" }, "after");
  archive.finalize();
  await container.copyArchiveToContainer(archive, "/new");
  const script = "cat /new/a /new/b; stat -c %a /new/a; ls /project/Dockerfile /tmp/pom";
  assert.equal(await output(container, script), "beforeafter750\n/project/Dockerfile\n/tmp/pom\n");
});

check("copies a file out of a container", async (start) => {
  const container = await start(shell());
  await output(container, "echo inside > /tmp/file");
  const entries = tar.extract();
  const entry = once(entries, "entry").then(async ([{ name }, content, next]) => {
    const found = [name, await text(content)];
    next();
    return found;
  });
  await pipeline(await container.copyArchiveFromContainer("/tmp/file"), entries);
  assert.deepEqual(await entry, ["file", "inside\n"]);
});

check("runs a command with a user, a directory and variables", async (start) => {
  const container = await start(shell());
  const { stdout, stderr, exitCode } = await container.exec(
    ["sh", "-c", "echo $(id -un) $PWD $A; echo error >&2; exit 3"],
    { user: "nobody", workingDir: "/tmp", env: { A: "b" } },
  );
  assert.deepEqual([stdout, stderr, exitCode], ["nobody /tmp b\n", "error\n", 3]);
});

check("follows the log and waits for a message", async (start) => {
  const log = new PassThrough();
  const container = await start(
    shell("echo ready; echo ready >&2; sleep 600")
      .withLogConsumer((stream) => stream.pipe(log))
      .withWaitStrategy(Wait.forLogMessage("ready", 2)),
  );
  await container.stop();
  assert.equal(await text(log), "ready\nready\n");
});

const delayed = () => shell(`sleep 0.5; ${serve}`).withExposedPorts(80);
const probe = "wget -qO- http://127.0.0.1";
for (const [name, strategy] of Object.entries({
  "a listening port": Wait.forListeningPorts(),
  "an HTTP response": Wait.forHttp("/", 80).forStatusCode(200),
  "a command": Wait.forSuccessfulCommand(probe),
  "a health check": Wait.forHealthCheck(),
})) {
  check(`waits for ${name}`, async (start) => {
    const health = { test: ["CMD-SHELL", probe], interval: 200, retries: 100 };
    const container = await start(delayed().withHealthCheck(health).withWaitStrategy(strategy));
    assert.equal(await get(container), "page\n");
  });
}

check("waits for a container to finish", async (start) => {
  await start(shell("true").withWaitStrategy(Wait.forOneShotStartup()));
  await assert.rejects(start(shell("false").withWaitStrategy(Wait.forOneShotStartup())));
});

check("maps a port on both loopback addresses, also after a restart", async (start) => {
  const container = await start(shell(serve).withExposedPorts(80));
  for (const host of ["127.0.0.1", "[::1]"]) assert.equal(await get(container, host), "page\n");
  await container.restart();
  for (const host of ["127.0.0.1", "[::1]"]) assert.equal(await get(container, host), "page\n");
});

check("connects containers by alias", async (start) => {
  const network = await start(new Network());
  const server = await start(delayed().withNetwork(network).withNetworkAliases("web"));
  const client = await start(shell().withNetwork(network));
  const script = `wget -qO- http://web http://${server.getIpAddress(network.getName())}`;
  assert.equal(await output(client, script), "page\npage\n");
});

check("builds without BuildKit", async (start) => {
  const build = GenericContainer.fromDockerfile("project").withBuildArgs({ BUILDER: "Node.js" });
  const container = await start((await build.build()).withExposedPorts(80));
  assert.equal(await get(container), "built by Node.js\n");
});

check("builds with BuildKit", async (start) => {
  const build = GenericContainer.fromDockerfile("project", "buildkit.Dockerfile").withBuildkit();
  const container = await start((await build.build()).withExposedPorts(80));
  assert.equal(await get(container), "built by BuildKit\n");
});

check("commits a container with changes", async (start) => {
  const container = await start(shell());
  await output(container, "echo saved > /file");
  const changes = ["ENV A=b", "WORKDIR /tmp", "LABEL c=d", 'CMD ["sleep", "601"]'];
  const image = await container.commit({ repo: "committed", tag: "node", changes });
  const copy = await start(new GenericContainer(image));
  const script = "echo $A $PWD $(cat /file) $(xargs -0 < /proc/1/cmdline)";
  assert.equal(await output(copy, script), "b /tmp saved sleep 601\n");
});

check("reuses a stopped container", async (start) => {
  const definition = () => shell().withName("reused").withReuse();
  const first = await definition().start();
  await first.stop({ remove: false });
  assert.equal((await start(definition())).getId(), first.getId());
});

check("starts a Compose project", async () => {
  const project = await new DockerComposeEnvironment("project", "compose.yaml").withBuild().up();
  try {
    assert.equal(await get(project.getContainer("web-1")), "built by Compose\n");
  } finally {
    await project.down();
  }
});
