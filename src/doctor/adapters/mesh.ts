/** Reads the facts for the checks of the mesh, without loading a kernel module. */

import { existsSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { meshDevicePrefix } from "../../features/mesh/model/addresses.ts";
import { readText, toolOutput } from "../../io/host/read.ts";
import type { MeshFacts } from "../types.ts";

export async function readMesh(
  advertised: readonly string[],
  meshFile: string,
): Promise<MeshFacts> {
  const addresses = Object.entries(networkInterfaces()).flatMap(([label, items = []]) =>
    items
      .filter(({ family }) => family === "IPv4")
      // An address can have a label such as `eth0:1`.
      .map(({ address }) => ({ address, device: label.replace(/:.*/, "") })),
  );
  return {
    isOn: existsSync(meshFile),
    hasInterface: (readText("/proc/net/dev") ?? "").includes(meshDevicePrefix),
    hasWireGuardGo: (await toolOutput("wireguard-go", "--version")) !== null,
    // Opening the device would load its module.
    hasTunDevice: existsSync("/dev/net/tun"),
    addresses,
    advertised,
  };
}
