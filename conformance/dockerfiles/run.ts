/** Builds Dockerfiles with Shoal, and compares the images with those of Docker 29. */
import { getDockerd } from "../../cluster-tests/lib/dockerd.ts";
import { referenceMajor } from "../differential/peer.ts";
import { type DockerfileCase, getDockerfile } from "./case.ts";
import { BuildEngine } from "./engine.ts";
import { judge } from "./judge.ts";
import type { Recording } from "./recording.ts";

/** Docker builds the cases that the recording lacks. Returns true if no result differs. */
export async function runDockerfiles(
  say: (line: string) => void,
  cases: readonly DockerfileCase[],
  recording: Recording,
): Promise<boolean> {
  const missing = cases.find((one) => recording.find(one) === null);
  if (missing !== undefined && getDockerd().major < referenceMajor) {
    throw new Error(
      `"${missing.name}" has no recorded result, and dockerd ${getDockerd().version} cannot judge it; put Docker ${referenceMajor} first on PATH`,
    );
  }
  const engines: BuildEngine[] = [];
  const counts = new Map<string, number>();
  try {
    engines.push(await BuildEngine.start("shoal"));
    if (missing !== undefined) engines.push(await BuildEngine.start("dockerd"));
    const [shoal, docker] = engines as [BuildEngine, BuildEngine];
    const record = async (one: DockerfileCase) => {
      const result = await docker.build(one);
      recording.add(one, result);
      return result;
    };
    for (const one of cases) {
      const verdict = judge(
        ...(await Promise.all([shoal.build(one), recording.find(one) ?? record(one)])),
      );
      counts.set(verdict.kind, (counts.get(verdict.kind) ?? 0) + 1);
      if (verdict.kind === "different") say(formatDifference(one, verdict.lines));
    }
  } finally {
    for (const { node } of engines) await node.destroy();
  }
  say(`dockerfiles: ${[...counts].map(([kind, count]) => `${kind}: ${count}`).join(", ")}`);
  return !counts.has("different");
}

export function formatDifference(one: DockerfileCase, lines: readonly string[]): string {
  const ignored = one.files?.[".dockerignore"];
  return [
    `== ${one.name} ${(one.flags ?? []).join(" ")}`,
    ...(ignored ? [`.dockerignore: ${JSON.stringify(ignored)}`] : []),
    getDockerfile(one).trimEnd(),
    ...lines.map((line) => `  ${line}`),
    "",
  ].join("\n");
}
