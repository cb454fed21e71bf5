/**
 * `shoal swarm ca` displays or rotates the root certificate. During a rotation, it lists the nodes
 * that do not have the new root yet.
 */

import { setTimeout as pause } from "node:timers/promises";
import { failure } from "../../lib/errors.ts";
import type { NodeJson, SwarmJson } from "../../specs/engine-types.ts";
import { type Cli, printLines, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { readExternalCa, readPem } from "../external-ca.ts";
import type { Flags } from "../flag.ts";
import { escapeLine } from "../output/escape.ts";

/** The interval at which a rotation is polled. */
const pollIntervalMs = 200;
const rotationFlags = ["ca-cert", "ca-key", "cert-expiry", "external-ca"];

export const ca: CommandSpec = {
  name: "ca",
  usage: "[OPTIONS]",
  summary: "Display and rotate the root CA",
  arguments: [0, 0],
  flags: [
    {
      name: "ca-cert",
      kind: "string",
      shown: "pem-file",
      help: "Path to the PEM-formatted root CA certificate to use for the new cluster",
    },
    {
      name: "ca-key",
      kind: "string",
      shown: "pem-file",
      help: "Path to the PEM-formatted root CA key to use for the new cluster",
    },
    {
      name: "cert-expiry",
      kind: "long-duration",
      help: "Validity period for node certificates (ns|us|ms|s|m|h)",
      default: "2160h0m0s",
    },
    {
      name: "detach",
      short: "d",
      kind: "bool",
      help: "Exit immediately instead of waiting for the root rotation to converge",
    },
    {
      name: "external-ca",
      kind: "list",
      shown: "external-ca",
      help: "Specifications of one or more certificate signing endpoints",
    },
    { name: "quiet", short: "q", kind: "bool", help: "Suppress progress output" },
    {
      name: "rotate",
      kind: "bool",
      help: "Rotate the swarm CA - if no certificate or key are provided, new ones will be generated",
    },
  ],
  run: async ({ cli, flags }) => {
    if (flags.isEnabled("rotate")) await rotate(cli, flags);
    else {
      const rotationFlag = rotationFlags.find((name) => flags.has(name));
      if (rotationFlag !== undefined) {
        throw failure(
          "invalid",
          `\`--${rotationFlag}\` flag requires the \`--rotate\` flag to update the CA`,
        );
      }
    }
    if (flags.isEnabled("rotate") && (flags.isEnabled("detach") || flags.isEnabled("quiet")))
      return 0;
    const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
    const root = swarm.TLSInfo?.TrustRoot ?? "";
    if (root === "") throw failure("not-found", "No CA information available");
    printLines(cli, root.trimEnd());
    return 0;
  },
};

async function rotate(cli: Cli, flags: Flags): Promise<void> {
  const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
  const [certificate, key] = [
    await readPemFlag(flags, "ca-cert"),
    await readPemFlag(flags, "ca-key"),
  ];
  const externalCas = await Promise.all(
    flags.list("external-ca").map((text) => readExternalCa(text, certificate)),
  );
  if (externalCas.length > 0 && certificate === "") {
    throw failure(
      "invalid",
      "rotating to an external CA requires the `--ca-cert` flag to specify the external CA's cert - to add an external CA with the current root CA certificate, use the `update` command instead",
    );
  }
  if (certificate !== "" && key === "" && externalCas.length === 0) {
    throw failure(
      "invalid",
      "the --ca-cert flag requires that a --ca-key flag and/or --external-ca flag be provided as well",
    );
  }
  const config = swarm.Spec.CAConfig as { readonly ForceRotate?: number };
  const expiry = flags.durationNs("cert-expiry");
  const CAConfig = {
    ...config,
    ...(expiry !== null && { NodeCertExpiry: expiry }),
    ...(externalCas.length > 0 && { ExternalCAs: externalCas }),
    ...(certificate === "" && key === ""
      ? { ForceRotate: (config.ForceRotate ?? 0) + 1 }
      : { SigningCACert: certificate, SigningCAKey: key }),
  };
  await cli.engine().json("POST", "/swarm/update", {
    query: {
      version: String(swarm.Version.Index),
      rotateWorkerToken: "false",
      rotateManagerToken: "false",
      rotateManagerUnlockKey: "false",
    },
    body: { ...swarm.Spec, CAConfig },
  });
  if (!flags.isEnabled("detach")) await waitForRotation(cli, flags.isEnabled("quiet"));
}

async function readPemFlag(flags: Flags, name: string): Promise<string> {
  const path = flags.text(name) ?? "";
  return path === "" ? "" : await readPem(path, `--${name}`);
}

/**
 * Waits until all nodes that are up have the new root certificate. Nodes that are down are updated
 * when they reconnect.
 */
async function waitForRotation(cli: Cli, quiet: boolean): Promise<void> {
  let lastLine = "";
  for (;;) {
    const swarm = await cli.engine().json<SwarmJson>("GET", "/swarm");
    const nodes = await cli.engine().json<readonly NodeJson[]>("GET", "/nodes");
    const isOutdated = (node: NodeJson) =>
      JSON.stringify(node.Description?.TLSInfo) !== JSON.stringify(swarm.TLSInfo);
    const outdated = nodes.filter(isOutdated);
    const outdatedLiveNodes = outdated.filter(({ Status }) => Status?.State !== "down");
    const line = `${nodes.length - outdated.length} of ${nodes.length} nodes have the new root certificate${formatPendingNodes(outdated)}`;
    if (!quiet && line !== lastLine) warn(cli, escapeLine(line));
    lastLine = line;
    if (outdatedLiveNodes.length === 0 && swarm.RootRotationInProgress !== true) return;
    await pause(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

function formatPendingNodes(nodes: readonly NodeJson[]): string {
  if (nodes.length === 0) return "";
  const names = nodes.map(
    ({ ID, Description, Status }) =>
      `${Description?.Hostname ?? ID}${Status?.State === "down" ? " (down, will be updated when it reconnects)" : ""}`,
  );
  return `; pending: ${names.join(", ")}`;
}
