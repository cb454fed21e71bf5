/**
 * Verifies that each option of container create, update and exec takes effect on the real kernel.
 * The test cases are in options/ and share one node. As a control, each case also runs with each of
 * its fields omitted.
 */

import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { availableParallelism } from "node:os";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type Fields, requestOf } from "../../conformance/request-fields/fields.ts";
import { findProgramPaths } from "../../src/io/programs/program-paths.ts";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { cgroup, type Feature, hostDirectory, type Row, type Subject } from "./options/row.ts";
import { kernelRows } from "./options/rows.ts";

const read = (path: string) => (existsSync(path) ? readFileSync(path, "utf8") : "");
/** With cgroup v1, some kernels accept a soft limit and do not store it. */
function storesSoftLimits(): boolean {
  if (!existsSync("/sys/fs/cgroup/memory")) return true;
  const group = mkdtempSync("/sys/fs/cgroup/memory/shoal-probe-");
  try {
    writeFileSync(`${group}/memory.soft_limit_in_bytes`, "1048576");
    return read(`${group}/memory.soft_limit_in_bytes`) === "1048576\n";
  } finally {
    rmdirSync(group);
  }
}

const features: Readonly<Record<Feature, boolean>> = {
  "cgroup v1": existsSync("/sys/fs/cgroup/memory"),
  "block I/O weights": read("/sys/block/loop0/queue/scheduler").includes("[bfq]"),
  "memory soft limits": storesSoftLimits(),
  "real-time scheduling": existsSync("/sys/fs/cgroup/cpu/cpu.rt_runtime_us"),
  "a loop device": existsSync("/dev/loop0"),
  "two CPUs": availableParallelism() > 1,
  "two memory nodes": existsSync("/sys/devices/system/node/node1"),
};
const gpu = (name: string, variable: string) => ({ name, containerEdits: { env: [variable] } });
const gpus = {
  cdiVersion: "0.5.0",
  kind: "nvidia.com/gpu",
  devices: [gpu("0", "GPU0=first"), gpu("1", "GPU1=second")],
};

let node: LoneNode;
beforeAll(async () => {
  node = await LoneNode.create("options");
  // These mounts exist only in the node's mount namespace.
  await node.inside(
    "sh",
    "-ec",
    `mount -t tmpfs none /run; mkdir /run/cdi; echo '${JSON.stringify(gpus)}' >/run/cdi/gpus.json
    mount -t tmpfs none ${hostDirectory}; mount --make-shared ${hostDirectory}; cd ${hostDirectory}
    echo host >file; mknod device c 60 0; mkdir sub; mount -t tmpfs none sub`,
  );
  // The core's own command line stands in for another OCI runtime.
  await node.start("--add-runtime", `other=${findProgramPaths().core}`);
  await node.docker("import", "-c", "ENV IMAGE=other", await node.loadBusybox(), "other");
  await node.docker(
    "network",
    "create",
    "--ipv6",
    "--subnet=10.77.1.0/24",
    "--subnet=fd77::/64",
    "lan",
  );
  await node.docker("network", "create", "--subnet=10.77.2.0/24", "a-net");
  await node.docker("run", "-d", "--name=legacy", "busybox", "sleep", "1d");
  await node.docker(
    "run",
    "-d",
    "--name=peer",
    "--network=lan",
    "-v",
    "shared:/shared",
    "busybox",
    "sleep",
    "1d",
  );
  await node.docker("exec", "peer", "sh", "-c", "mkdir /shared/sub; echo peer >/shared/sub/file");
  if (features["real-time scheduling"]) {
    // A container's real-time budget comes out of its parent's, which the operator has to grant.
    await node.inside(
      "sh",
      "-c",
      `echo 5000 >/sys/fs/cgroup/cpu${node.cgroupParent}/cpu.rt_runtime_us`,
    );
  }
});
afterAll(async () => {
  await node?.destroy();
});

/** Replaces the shared node until the current test ends. */
async function useRemappedNode(): Promise<void> {
  const shared = node;
  const remapped = await LoneNode.create("options-remap");
  node = remapped;
  onTestFinished(() => {
    node = shared;
    return remapped.destroy();
  });
  await node.isolateAccounts();
  await node.start("--userns-remap=default");
  await node.loadBusybox();
}

/** An API error response. It counts as the result of a test case. */
class Refusal extends Error {}

async function call(method: string, path: string, fields?: Fields): Promise<string> {
  const { query, body } = requestOf(fields ?? {}, {
    PortBindings: "80/tcp",
    EndpointsConfig: "lan",
  });
  const json = fields && JSON.stringify(body ?? {}).replace("CGROUP_PARENT", node.cgroupParent);
  const { status, text, message } = await node.call(method, `/v1.50${path}${query}`, json, {
    raw: true,
  });
  if (status >= 400) throw new Refusal(message);
  return text;
}

/** Returns the text of a multiplexed or terminal stream. */
function textOf(stream: string): string {
  return stream
    .replace(/.\0{3}.{4}/gs, "")
    .replaceAll("\r", "")
    .trim();
}

/** Runs an exec instance and returns its output. If stdin is attached, sends one line to it. */
async function exec(id: string, fields: Fields): Promise<string> {
  const created = await call("POST", `/containers/${id}/exec`, {
    AttachStdout: true,
    AttachStderr: true,
    ...fields,
  });
  const body = JSON.stringify({ Tty: fields["Tty"] === true });
  const socket = connect({ path: node.socket });
  socket.write(
    `POST /exec/${(JSON.parse(created) as { Id: string }).Id}/start HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
  );
  let received = "";
  socket.on("data", (chunk: Buffer) => {
    if (received === "" && fields["AttachStdin"]) socket.write("input\n");
    received += chunk.toString("latin1");
  });
  await once(socket, "close");
  return textOf(received.slice(received.indexOf("\r\n\r\n")));
}

function subjectOf(id: string): Subject {
  const path = `/containers/${id}`;
  return {
    node,
    id,
    sh: (script) => exec(id, { Cmd: ["sh", "-c", script] }),
    post: async (endpoint) => void (await call("POST", `${path}/${endpoint}`)),
    async output() {
      await call("POST", `${path}/wait`);
      return textOf(await call("GET", `${path}/logs?stdout=1&stderr=1`));
    },
    async inspect(field, ready = () => true) {
      const look = async () => {
        let value: unknown = JSON.parse(await call("GET", `${path}/json`));
        for (const key of field.split("."))
          value = (value as Record<string, unknown> | null)?.[key];
        if (value === undefined) throw new Refusal(`the container has no ${field}`);
        return ready(JSON.stringify(value)) ? JSON.stringify(value) : null;
      };
      return (await look()) ?? (await until(`${field} of the container`, look));
    },
  };
}

async function inContainer(
  fields: Fields,
  observe: (subject: Subject) => Promise<string>,
): Promise<string> {
  const base = { Image: "busybox", Cmd: ["sleep", "1d"], "HostConfig.NetworkMode": "none" };
  const { Id: id } = JSON.parse(
    await call("POST", "/containers/create", { ...base, ...fields }),
  ) as { Id: string };
  try {
    await call("POST", `/containers/${id}/start`);
    return await observe(subjectOf(id));
  } finally {
    await node.call("DELETE", `/containers/${id}?force=1&v=1`);
  }
}

/** One runner per API operation. It sends the fields and returns what the test case observes. */
const runners: Record<keyof typeof kernelRows, (row: Row, fields: Fields) => Promise<string>> = {
  ContainerCreate: ({ observe, with: context }, fields) =>
    typeof observe === "string"
      ? inContainer(
          { Cmd: ["sh", "-c", `exec 2>&1; ${observe}`], ...context, ...fields },
          ({ output }) => output(),
        )
      : inContainer({ ...context, ...fields }, observe),
  ContainerUpdate: ({ observe, with: context = {} }, fields) =>
    inContainer(context, async (subject) => {
      await call("POST", `/containers/${subject.id}/update`, fields);
      return await (typeof observe === "string" ? subject.sh(observe) : observe(subject));
    }),
  ContainerExec: ({ observe, with: context }, fields) =>
    exec("peer", { Cmd: ["sh", "-c", observe], ...context, ...fields }),
};

describe.each(Object.entries(runners))("%s", (operation, runner) => {
  for (const row of kernelRows[operation as keyof typeof kernelRows]) {
    const paths = Object.keys(row.set);
    const hasFeature = row.needs === undefined || features[row.needs];
    const run = (fields: Fields) =>
      runner(row, fields).catch((error: unknown) => {
        if (error instanceof Refusal) return error.message;
        throw error;
      });
    test.skipIf(!hasFeature)(
      `${paths.join(", ")}${hasFeature ? "" : ` [SKIPPED: this machine lacks ${row.needs}]`}`,
      async () => {
        if (row.isRemapped) await useRemappedNode();
        // Run the controls first, so that they cannot see what the full run leaves on the node.
        for (const omitted of row.noControl ? [] : paths) {
          const rest = Object.fromEntries(
            Object.entries(row.set).filter(([path]) => path !== omitted),
          );
          expect(await run(rest), `without ${omitted}`).not.toMatch(row.expect);
        }
        expect(await run(row.set)).toMatch(row.expect);
      },
    );
  }
});

test("a task has its service's swap limit and swappiness", async () => {
  await node.init();
  await call("POST", "/services/create", {
    Name: "swap",
    "TaskTemplate.ContainerSpec": { Image: "busybox", Args: ["sleep", "1d"] },
    "TaskTemplate.Resources": {
      Limits: { MemoryBytes: 2 ** 26 },
      SwapBytes: 2 ** 25,
      MemorySwappiness: 7,
    },
  });
  await node.converged("swap", 1);
  const { sh } = subjectOf(await node.docker("ps", "-q", "-f", "name=swap"));
  const files = "memory/memory.memsw.limit_in_bytes memory/memory.swappiness memory.swap.max";
  expect(await sh(cgroup(files))).toBe(
    features["cgroup v1"] ? `${2 ** 26 + 2 ** 25}\n7` : `${2 ** 25}`,
  );
});

test("an update accepts the fixed fields that the container already has", async () => {
  const limit = { Name: "nofile", Soft: 70, Hard: 80 };
  const fixed = { Ulimits: [limit], Init: true };
  await inContainer({ "HostConfig.Ulimits": [limit], "HostConfig.Init": true }, async ({ id }) => {
    const update = (fields: Fields) => call("POST", `/containers/${id}/update`, fields);
    await update({ ...fixed, CpuShares: 512 });
    await expect(update({ Ulimits: [{ ...limit, Soft: 71 }] })).rejects.toThrow(
      "Ulimits cannot be changed",
    );
    return "";
  });
});
