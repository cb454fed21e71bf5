import { expect, test } from "vitest";
import type { MachineRecord } from "../record.ts";
import { opensslConfig } from "./certificates.ts";
import { daemonScript } from "./host-files.ts";
import { knownHostsLine, sshCommand } from "./ssh-command.ts";

const target = { address: "10.0.0.5", port: 22, user: "root", keyFile: null, knownHosts: "/m/k" };

test("each argument reaches the host's shell as a single word", () => {
  const words = sshCommand(target, ["sh", "-c", 'echo "$1"', "it's", ""], false);
  expect(words.at(-1)).toBe(`sh -c 'echo "$1"' 'it'\\''s' ''`);
  expect(words).toContain("root@10.0.0.5");
  expect(words).toContain("StrictHostKeyChecking=yes");
  expect(words).not.toContain("-i");
});

test.each([
  ["10.0.0.5", 22, "10.0.0.5 ssh-ed25519 AAAA\n"],
  ["10.0.0.5", 2222, "[10.0.0.5]:2222 ssh-ed25519 AAAA\n"],
])("the key of %s port %i is pinned as %s", (address, port, line) => {
  expect(knownHostsLine(address, port, "ssh-ed25519 AAAA comment\n")).toBe(line);
});

test("a server certificate covers its names and addresses, and a client certificate is not valid for servers", () => {
  const server = opensslConfig("m1", { names: ["m1", "localhost"], addresses: ["10.0.0.5"] });
  expect(server).toContain("subjectAltName=DNS:m1,DNS:localhost,IP:10.0.0.5\n");
  expect(server).toContain("extendedKeyUsage=serverAuth\n");
  expect(opensslConfig("me", null)).toContain("extendedKeyUsage=clientAuth\n");
  expect(opensslConfig("ca", "authority")).toContain("CA:true");
});

test("the daemon script quotes the machine's settings", () => {
  const machine = {
    daemonArguments: ["--label=a b"],
    daemonEnvironment: ["HTTP_PROXY=http://p/?a&b"],
    host: { user: "root", sshPort: 22, keyFile: null, apiPort: 3376 },
  } as unknown as MachineRecord;
  expect(daemonScript(machine)).toBe(
    "exec env 'HTTP_PROXY=http://p/?a&b' shoald -H tcp://0.0.0.0:3376 --tlscacert=/etc/shoal/machine/ca.pem " +
      "--tlscert=/etc/shoal/machine/server.pem --tlskey=/etc/shoal/machine/server-key.pem '--label=a b' -H \"$1\"\n",
  );
});
