/**
 * Checks that output matches the Docker CLI. The real Docker CLI (28.2.2) and Shoal's CLI run the
 * same commands against the same fixture engine, and their output and exit codes are compared.
 */
import { execFile } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { dockerMajorVersion } from "./testing/docker-command.ts";
import { FixtureEngine } from "./testing/fixture-engine.ts";
import { swarmRoutes } from "./testing/swarm-fixture.ts";

const cases: readonly string[] = [
  "node ls",
  "node ls -q",
  "node ls --format {{.ID}}|{{.Hostname}}|{{.Self}}|{{.ManagerStatus}}|{{.TLSStatus}}",
  "node ls --format json",
  "node inspect m10",
  "node inspect --pretty m10",
  "node inspect --pretty m9",
  "node inspect -f {{.Spec.Role}}:{{json_.Spec.Labels}} m10 m9",
  "node inspect nope",
  "node ps m10",
  "service ls",
  "service ls -q",
  "service ls --format {{.Name}}:{{.Replicas}}:{{.Mode}}:{{.Image}}:{{.Ports}}",
  "service ls --format table_{{.Name}}\\t{{.Mode}}",
  "service ls --format json",
  "service ps web",
  "service ps -q web",
  "service ps --no-trunc web",
  "service ps --no-resolve web",
  "service ps --format {{.Name}}|{{.CurrentState}}|{{.Error}} web",
  "service ps nope",
  "service inspect web",
  "service inspect --pretty web",
  "service inspect --pretty agent",
  "service inspect -f {{range_.Spec.TaskTemplate.ContainerSpec.Args}}[{{.}}]{{end}} web",
  "service inspect nope",
  "service logs nope",
  "network ls",
  "network ls --no-trunc",
  "network ls -q",
  "network ls --format {{.Name}}:{{.IPv6}}:{{.Internal}}:{{.Labels}}:{{.CreatedAt}}",
  "network ls --format json",
  "network inspect web-net",
  "network inspect nope",
  "network inspect web-net -f {{range_.IPAM.Config}}{{.Subnet}}{{end}}",
  "images",
  "images -q",
  "images --no-trunc",
  "images --digests",
  "image ls --format {{.Repository}}:{{.Tag}}:{{.Size}}",
  "ps",
  "ps -q",
  "ps --no-trunc",
  "ps --format {{.ID}}|{{.Names}}|{{.Networks}}|{{.Labels}}",
  "top x",
  "swarm join-token worker",
  "swarm join-token -q manager",
  "swarm join-token boss",
  "swarm ca",
  "swarm init --dispatcher-heartbeat x",
  "service create --limit-memory x img",
  "service create --limit-cpu x img",
  "service create --mount type=x img",
  "service create --mode foo img",
  "service create --replicas 2 --mode global img",
  "service create --endpoint-mode",
  "service scale web=x",
  "service scale web",
  "service update",
  "node update --foo",
  "info -f {{.Swarm.NodeID}}",
  "inspect --type foo x",
];

const hasDocker = dockerMajorVersion() === 28;

let engine: FixtureEngine;
beforeAll(async () => {
  engine = await FixtureEngine.open(swarmRoutes);
});
afterAll(async () => {
  await engine.close();
});

describe.skipIf(!hasDocker)("compared with Docker CLI 28 (skipped if it is not on PATH)", () => {
  it.for(cases)("%s", async (text) => {
    // In these command lines, an underscore inside a template represents a space.
    const words = text
      .split(" ")
      .map((word) => (word.includes("{{") ? word.replaceAll("_", " ") : word));
    // Normalize the output. Docker prints an image's names in random order, and relative times can
    // differ by a second between the two runs.
    const inOrder = (out: string) =>
      (words[0] ?? "").startsWith("image")
        ? out.split("\n").sort()
        : out.replace(/\d+ seconds ago/g, "SS seconds ago");
    const runBoth = async () => ({
      earlier: await engine.run(...words),
      theirs: await docker(words),
      ours: await engine.run(...words),
    });
    let runs = await runBoth();
    // A relative time such as "30 minutes ago" has advanced during the runs.
    if (String(inOrder(runs.earlier.out)) !== String(inOrder(runs.ours.out)))
      runs = await runBoth();
    const { ours, theirs } = runs;
    expect({ ...ours, out: inOrder(ours.out), err: asDocker(ours.err) }).toEqual({
      ...theirs,
      out: inOrder(theirs.out),
    });
  });
});

/** Replaces Shoal's program name with Docker's, so that the outputs can be compared. */
function asDocker(text: string): string {
  return text
    .replaceAll("'shoal ", "'docker ")
    .replaceAll("  shoal ", "  docker ")
    .replace(/^shoal:/, "docker:");
}

function docker(words: readonly string[]): Promise<{ code: number; out: string; err: string }> {
  return new Promise((resolve) => {
    const env = { PATH: process.env["PATH"] ?? "", DOCKER_HOST: engine.host, HOME: "/nonexistent" };
    execFile("docker", [...words], { env, encoding: "utf8" }, (error, out, err) => {
      resolve({ code: error === null ? 0 : Number(error.code), out, err });
    });
  });
}
