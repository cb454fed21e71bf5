/** Runs `shoal stack plan` on a project, and records the service specs that it sends. */

import { once } from "node:events";
import { createServer, request } from "node:http";
import { connect } from "node:net";
import { dirname, join } from "node:path";
import { programs } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import type { PlanJson } from "../../src/features/stacks/model/stack-plan.ts";
import type { ServiceSpecJson } from "../../src/specs/engine-types.ts";
import { runClient } from "../clients/client-run.ts";

export interface Plan {
  readonly services: readonly ServiceSpecJson[];
  /** The errors, and the warnings about settings that are dropped. */
  readonly problems: readonly string[];
}

/** A setting that has no effect with Compose either is not dropped. */
const droppedSetting = /^(?!.*as with Compose).*(\bIgnoring\b|has no effect|is ignored)/;

const planSecondsMax = 60;

export async function planProject(node: LoneNode, file: string): Promise<Plan> {
  const chunks: Buffer[] = [];
  const proxy = createServer((incoming, response) => {
    const { method, url: path = "", headers } = incoming;
    if (/\/stacks\/[^/]+\/plan\b/.test(path)) incoming.on("data", (chunk) => chunks.push(chunk));
    const outgoing = request({ socketPath: node.socket, method, path, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(outgoing).on("error", () => response.destroy());
  });
  // Files are uploaded over a connection of their own.
  proxy.on("upgrade", ({ method, url, headers }, client, head) => {
    const fields = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const daemon = connect({ path: node.socket, allowHalfOpen: true });
    daemon.write(`${method} ${url} HTTP/1.1\r\n${fields.join("")}\r\n`);
    daemon.write(head);
    client.on("error", () => daemon.destroy()).pipe(daemon);
    daemon.on("error", () => client.destroy()).pipe(client);
  });
  const socket = join(node.folder, "recorder.sock");
  await once(proxy.listen(socket), "listening");
  try {
    const flags = ["--no-build", "--resolve-image=never", "--format=json", "--file", file];
    const command = [
      "env",
      "-C",
      dirname(file),
      "timeout",
      String(planSecondsMax),
      join(programs, "shoal"),
      "stack",
      "plan",
      ...flags,
    ];
    const { out, err } = await runClient(node, command, {
      DOCKER_HOST: `unix://${socket}`,
      PWD: dirname(file),
    });
    const lines = err.split("\n").filter((line) => line.trim() !== "");
    // The exit code does not tell a refusal from a task that would not fit on this node.
    if (!out.startsWith("{")) return { services: [], problems: listErrors(lines) };
    const plan: PlanJson = JSON.parse(out);
    const warnings = plan.Services.flatMap(({ Warnings }) =>
      Warnings.map(({ Message }) => Message),
    );
    return {
      services: JSON.parse(Buffer.concat(chunks).toString()).Services,
      problems: [...lines, ...plan.Warnings, ...warnings].filter((line) =>
        droppedSetting.test(line),
      ),
    };
  } finally {
    proxy.closeAllConnections();
    await once(proxy.close(), "close");
  }
}

function listErrors(lines: readonly string[]): readonly string[] {
  const errors = lines.filter(
    (line) => !/^(WARNING|[Ww]arning|Reading stack |Uploading )|is not used, because/.test(line),
  );
  return errors.length > 0 ? errors : ["the command printed no plan and no error"];
}
