/** The `--mesh` flags of `shoal swarm init` and `shoal swarm update`. */

import { type Cli, printLine } from "../../../cli/cli.ts";
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { pollUntil } from "../../../cli/polling.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { mesh as meshLabel } from "../model/labels.ts";
import { type MeshStatusJson, meshApiPath } from "../model/status.ts";

const switchMsMax = 90_000;

export const meshInitFlag: FlagSpec = {
  name: "mesh",
  kind: "bool",
  help: "Connect the nodes through an encrypted WireGuard mesh",
};
export const meshUpdateFlag: FlagSpec = {
  name: "mesh",
  kind: "string",
  help: "Switch the encrypted WireGuard mesh between the nodes (on|off)",
};

/** Returns null without the flag of `shoal swarm update`. */
export function readMeshFlag(flags: Flags): boolean | null {
  const text = flags.text("mesh");
  const isOn = text === null ? null : meshLabel.parser.parse(text);
  if (isOn !== undefined) return isOn;
  throw failure("invalid", `invalid --mesh ${JSON.stringify(text)}: expected on or off`);
}

/** Off is the absence of the label, so that earlier releases can join as managers again. */
export function withMeshLabel(
  { [meshLabel.key]: _, ...labels }: Readonly<Record<string, string>>,
  isOn: boolean,
): Record<string, string> {
  return isOn ? { ...labels, [meshLabel.key]: "on" } : labels;
}

/** Returns when all nodes have switched. Throws if they take too long, or the request is reversed. */
export async function waitForMesh(cli: Cli, isOn: boolean): Promise<void> {
  const [goal, opposite] = isOn ? ["on", "off"] : ["off", "on"];
  const reason = await pollUntil(cli, switchMsMax, async () => {
    const status = await cli.engine().unversionedJson<MeshStatusJson>("GET", meshApiPath);
    if (status.Requested !== isOn)
      throw failure(
        "conflict",
        `switching the mesh ${goal}: another command switched it ${opposite}`,
      );
    return status.Waiting[0] ?? null;
  });
  if (reason !== null) {
    throw failure(
      "failed-precondition",
      say`the mesh is not ${goal} yet: ${reason}. The swarm continues when that is resolved. To go back, run ${command("swarm update", null, { flags: ["--mesh", opposite] })}`,
    );
  }
  printLine(cli, `The mesh is ${goal}.`);
}
