import { expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import { parseContext } from "../../model/selinux.ts";
import type { Mount } from "../../model/task.ts";
import { aCreateRequest, EngineFixture } from "../testing/engine-fixture.ts";
import { withSelinuxLabels } from "./labels.ts";
import type { Selinux } from "./selinux.ts";
import { isSystemPath } from "./system-paths.ts";

async function open() {
  const files = new Map<string, string>();
  const selinux: Selinux = {
    process: parseContext("u:r:process_t:s0"),
    file: parseContext("u:o:file_t:s0"),
    sharedLabel: "shared",
    ownDirectories: ["/data-root"],
    isValid: async (label) => !label.includes("unknown"),
    canRelabel: async (path) => path !== "/nfs",
    readLabel: async (path) => files.get(path) ?? "",
    labelLayers: (paths) => selinux.relabel(paths, "readable"),
    async relabel(paths, label) {
      for (const path of paths) files.set(path, label);
    },
  };
  const fixture = Object.assign(new EngineFixture(), { selinux });
  await fixture.startDaemon();
  const start = async (host: Partial<HostConfig> = {}, mounts: readonly Mount[] = []) => {
    const spec = { ...aCreateRequest("", {}).spec, mounts };
    const id = await fixture.create(host, { name: "", spec });
    await fixture.engine.control.start(id);
    return await fixture.engine.get(id);
  };
  return { fixture, files, start, host: { selinux, hasSelinux: () => true } };
}

function aMount(source: string, relabel?: Mount["relabel"]): Mount {
  return {
    kind: source.startsWith("/") ? "bind" : "volume",
    source,
    target: `/mnt/${source}`,
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    volume: null,
    createSource: false,
    nonRecursive: false,
    ...(relabel && { relabel }),
  };
}

test.each<[Partial<HostConfig>, RegExp]>([
  [{}, /^u:r:process_t:(s0:c\d+,c\d+) u:o:file_t:\1$/],
  [{ privileged: true }, /^ u:o:file_t/],
  [{ pidMode: "host" }, /^ u:o:file_t/],
  [{ ipcMode: "host" }, /^ u:o:file_t/],
  [{ securityOptions: ["label:disable"] }, /^ u:o:file_t/],
  [{ pidMode: "host", securityOptions: ["label=type:a_t"] }, /^u:r:a_t:s0:c/],
  [
    { securityOptions: ["label=level:s0:c1,c2", "label=user:x", "label=filetype:f"] },
    /^x:r:process_t:s0:c1,c2 x:o:f:s0:c1,c2$/,
  ],
])("%j gives the core the labels %s", async (host, expected) => {
  const { fixture, start } = await open();
  const { id } = await start(host);
  const spec = fixture.core.containers.get(id)?.request.spec;
  expect(`${spec?.process.selinuxLabel ?? ""} ${spec?.linux.mountLabel}`).toMatch(expected);
});

test.each([
  ["label=color:red", "bad label option"],
  ['label=level:s0",ro', "bad label option"],
  ["label=type:unknown_t", "policy does not define it"],
])("%s is refused", async (option, message) => {
  await expect((await open()).start({ securityOptions: [option] })).rejects.toThrow(message);
});

test("a level stays reserved after a daemon restart", async () => {
  const { fixture, start, host } = await open();
  const { selinuxLabels: _, ...unlabeled } = await start({ privileged: true });
  await start({ securityOptions: ["label=level:s0:c1,c2"] });
  fixture.stopDaemon();
  await fixture.startDaemon();
  const others = (await fixture.engine.list()).filter(({ id }) => id !== unlabeled.id);
  const draws = [1, 2, 3, 3, 4, 5];
  const labeled = withSelinuxLabels(
    unlabeled,
    host,
    () => others,
    () => draws.shift() ?? 0,
  );
  expect(labeled.selinuxLabels?.mount).toBe("u:o:file_t:s0:c4,c5");
});

test("a container gets the label of the one whose namespace it joins", async () => {
  const { start } = await open();
  const [one, two] = [await start(), await start({ ipcMode: "shareable" })];
  const [pidMode, ipcMode] = [`container:${one.id}`, `container:${two.id}`];
  expect((await start({ pidMode })).selinuxLabels).toEqual(one.selinuxLabels);
  expect((await start({ ipcMode })).selinuxLabels).toEqual(two.selinuxLabels);
  await expect(start({ pidMode, ipcMode })).rejects.toThrow("labels aren't the same");
});

test.each([
  ["Z", "a", true],
  ["Z", "b", false],
  ["z", "a", false],
] as const)(
  "with :%s, tasks of the services a and %s share a level: %s",
  async (mode, id, shares) => {
    const { start, host } = await open();
    const { host: _host, selinuxLabels: _, ...task } = await start({}, [aMount("/srv/a", mode)]);
    const label = (service: string, others: readonly Container[]) =>
      withSelinuxLabels(
        { ...task, labels: { "com.docker.swarm.service.id": service } },
        host,
        () => others,
      );
    const first = label("a", []);
    expect(label(id, [first]).selinuxLabels?.mount === first.selinuxLabels?.mount).toBe(shares);
  },
);

test("volumes are labeled, and host paths only on request", async () => {
  const { start, files } = await open();
  const binds = [aMount("/a"), aMount("/b", "z"), aMount("/c", "Z"), aMount("/nfs", "z")];
  const { id, selinuxLabels } = await start({}, [...binds, aMount("data")]);
  const paths = ["/a", "/nfs", "/b", "/c", `/containers/${id}/hosts`];
  const own = selinuxLabels?.mount;
  expect(paths.map((path) => files.get(path))).toEqual([undefined, undefined, "shared", own, own]);
  expect(files.get("/layer")).toBe("readable");
  expect([...files]).toContainEqual([expect.stringContaining("/volumes/data"), "shared"]);
});

test("no file is relabeled if one path is refused", async () => {
  const { start, files } = await open();
  const mounts = [aMount("/a", "Z"), aMount("/etc", "z")];
  await expect(start({}, mounts)).rejects.toThrow("relabeling of /etc is not allowed");
  expect(files.size).toBe(0);
});

test.each([
  [true, "/ /etc /etc/ssh/x /usr/lib/x /usr/local /home/ana /root/.ssh /data /data/shoal/volumes"],
  [false, "/etc/app /usr/src/app /home/ana/app /var/lib/app /srv/a /library /data/shoal2"],
])("isSystemPath is %s for %s", (expected, paths) => {
  const wrong = paths.split(" ").filter((path) => isSystemPath(path, ["/data/shoal"]) !== expected);
  expect(wrong).toEqual([]);
});
