import { expect, test } from "vitest";
import type { HostInventory } from "../inventory.ts";
import { createReporter } from "./convert.ts";
import { checkDaemonSettings } from "./daemon-settings.ts";

interface Daemon {
  readonly option?: string;
  readonly rootId?: number;
  readonly bridge?: string;
  readonly range?: string;
}

function toState({ option = "seccomp", rootId, bridge = "docker0", range }: Daemon) {
  const ranges = [{ containerId: 0, hostId: rootId, size: 65_536 }];
  return {
    info: {
      SecurityOptions: [`name=${rootId ? "userns" : option}`],
      DockerRootDir: `/var/lib/docker/${rootId}.${rootId}`,
      UsernsRemap: rootId && { uids: ranges, gids: ranges },
    },
    containers: [{ NetworkSettings: { Networks: { bridge: {} } } }],
    networks: [
      {
        Name: "bridge",
        Options: { "com.docker.network.bridge.name": bridge },
        IPAM: { Config: [{ Subnet: "10.0.0.0/24", IPRange: range }] },
      },
    ],
  };
}

test.each<[Daemon, Daemon, "obstacles" | "notes" | null, string]>([
  [{ rootId: 100_000 }, { rootId: 100_000 }, null, ""],
  [{ rootId: 100_000 }, {}, "obstacles", 'set "userns-remap"'],
  [{ rootId: 100_000 }, { rootId: 200_000 }, "obstacles", "100000:100000 in dockerd"],
  [{}, { rootId: 100_000 }, "notes", "only shoald"],
  [{ option: "selinux" }, { option: "selinux" }, null, ""],
  [{ option: "selinux" }, {}, "obstacles", 'set "selinux-enabled"'],
  [{ option: "rootless" }, {}, "obstacles", "rootless"],
  [{ bridge: "br0" }, {}, "obstacles", 'set "bridge": "br0"'],
  [{ bridge: "br0" }, { bridge: "br0" }, "obstacles", "the same addresses"],
  [{ bridge: "br0" }, { bridge: "br0", range: "10.0.0.128/25" }, "notes", "10.0.0.128/25"],
])("dockerd with %j and shoald with %j", (docker, shoal, kind, text) => {
  const findings = { obstacles: [], notes: [] };
  const host = { docker: toState(docker), shoal: toState(shoal) } as unknown as HostInventory;
  checkDaemonSettings(host, createReporter("node a", findings));
  expect(findings).toEqual({
    obstacles: [],
    notes: [],
    ...(kind && { [kind]: [expect.stringContaining(text)] }),
  });
});
