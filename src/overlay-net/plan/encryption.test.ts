// Tests that a node encrypts traffic to the nodes with which it shares an encrypted network, and
// keeps its keys until they are replaced. The tests compare planned states.
import { expect, test } from "vitest";
import { aNetwork } from "../../model/testing/rows.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import { diffNetworks } from "./diff.ts";
import { encryptionSteps, planEncryption, toKernelEncryption } from "./encryption.ts";
import { planNetworks } from "./plan.ts";

const plain = aNetwork("plain", { vni: 4097 });
const encrypted = aNetwork("enc", {
  vni: 4098,
  spec: { ...plain.spec, name: "enc", driverOptions: { encrypted: "" } },
});
const secrets = {
  secrets: [
    { number: 3, secret: "a" },
    { number: 4, secret: "b" },
  ],
  sending: 3,
};
const own = { nodeId: "n1", localAddress: "192.0.2.1", dataPathPort: 4789 };

function peer(networkId: string, nodeAddress: string): NetworkPeer {
  const key = `${networkId}/${nodeAddress}`;
  return {
    key,
    networkId,
    taskId: key,
    nodeId: nodeAddress,
    nodeAddress,
    address: "10.0.1.9",
    mac: "02:42:0a:00:01:09",
    serviceId: "s",
    serviceName: "web",
    hostname: "",
    containerName: "web.1.x",
    aliases: [],
    named: true,
  };
}
const peers = [
  peer("plain", "192.0.2.9"),
  peer("enc", "192.0.2.3"),
  peer("enc", "192.0.2.2"),
  peer("enc", "192.0.2.1"),
];

test("keys are set up for the nodes that share an encrypted network", () => {
  const wanted = planEncryption({ ...own, peers, secrets }, [plain, encrypted]);
  const values = { port: 4790, local: "192.0.2.1", remotes: ["192.0.2.2", "192.0.2.3"] };
  expect(wanted).toEqual({ ...values, secrets });
  expect(encryptionSteps(undefined, wanted).first).toEqual([
    { op: "encryption-put", ...values, ...secrets },
  ]);
  expect(encryptionSteps(toKernelEncryption(wanted), wanted)).toEqual({ first: [], last: [] });
  expect(planEncryption({ ...own, peers, secrets }, [plain])).toBeNull();
});

test("the kernel keeps its keys if no secrets are known, and removes them if no network is encrypted", () => {
  const known = toKernelEncryption(planEncryption({ ...own, peers, secrets }, [encrypted]));
  const unknown = planEncryption({ ...own, peers }, [encrypted]);
  expect(encryptionSteps(known, unknown)).toEqual({ first: [], last: [] });
  expect(encryptionSteps(known, null).last).toEqual([{ op: "encryption-remove" }]);
  expect(encryptionSteps(undefined, null)).toEqual({ first: [], last: [] });
});

test("devices of encrypted networks use a separate port and are created after the keys", () => {
  const on = (networkId: string) => ({
    networkId,
    address: "10.0.1.5",
    prefixLength: 24,
    mac: "02:42:0a:00:01:05",
    aliases: [],
  });
  const attachments = [on("plain"), on("enc")];
  const user = { id: "t1", containerId: null, attachments, hostPorts: [] };
  const input = { ...own, peers, secrets, networks: [plain, encrypted], endpoints: [], locals: [] };
  const want = planNetworks({ ...input, users: [user] });
  const ops = diffNetworks({ sandboxes: [], bridges: [], ports: [] }, want);
  expect(ops[0]?.op).toBe("encryption-put");
  expect(ops.filter(({ op }) => op === "vxlan-add")).toMatchObject([
    { vni: 4097, port: 4789 },
    { vni: 4098, port: 4790, encrypted: true },
  ]);
  const gone = diffNetworks(
    { sandboxes: [], bridges: [], ports: [], encryption: toKernelEncryption(want.encryption) },
    planNetworks({ ...input, users: [] }),
  );
  expect(gone.at(-1)).toEqual({ op: "encryption-remove" });
});
