/** Makes the recording in the README, from the second deployment of a small project to a real node. */
import { appendFile, cp, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { checkout, programs } from "../lib/command.ts";
import { busyboxTar, Swarm } from "../lib/swarm.ts";
import { record, toSvg } from "./recording.ts";

const swarm = await Swarm.create("shop", 1, 0);
try {
  const [manager = ""] = swarm.managers;
  await swarm.docker(manager, "import", await busyboxTar(swarm.storage), "base:1");
  const cwd = join(swarm.storage, "shop");
  await cp(join(checkout, "cluster-tests/demo/recorded"), cwd, { recursive: true });
  const PATH = `${programs}${delimiter}${process.env["PATH"]}`;
  const env = { ...swarm.dockerEnvironment(manager), PATH };
  const deploy = async () => {
    const recording = await record("shoal stack deploy", { cwd, env, columns: 88, rows: 24 });
    if (recording.exitCode === 0) return recording;
    throw new Error(
      `the deployment has failed:\n${recording.chunks.map(([, text]) => text).join("")}`,
    );
  };
  await deploy();
  await appendFile(join(cwd, "index.html"), "<p>Now with a cart.</p>\n");
  await writeFile(join(checkout, "docs/recording.svg"), await toSvg(await deploy()));
} finally {
  await swarm.destroy();
}
