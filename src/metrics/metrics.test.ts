/**
 * Tests that the Prometheus output matches the measured values for any user-chosen names. Checks
 * the text format directly and through a server on loopback.
 */
import { expect, test } from "vitest";
import type { ContainerUsage } from "../backend/containers.ts";
import { Histogram } from "../lib/histogram.ts";
import type { Log } from "../lib/log.ts";
import type { Container } from "../model/container.ts";
import { containerFamilies } from "./containers.ts";
import { beginOperation, Recorder } from "./recorder.ts";
import { openMetrics } from "./server.ts";
import { family, histograms, writeLabels, writeLines } from "./text.ts";

const writeText = (families: Parameters<typeof writeLines>[0]) =>
  [...writeLines(families)].join("");

test("escapes any string as a single label value", () => {
  const hostile = 'a"} 1\nevil{x="\\';
  const text = writeText([family("gauge", "m", "Help.", [[writeLabels({ name: hostile }), 2]])]);
  expect(text.split("\n")).toEqual([
    "# HELP m Help.",
    "# TYPE m gauge",
    'm{name="a\\"} 1\\nevil{x=\\"\\\\"} 2',
    "",
  ]);
});

test("histogram buckets are cumulative", () => {
  const histogram = new Histogram([0.1, 1]);
  for (const value of [0.05, 0.1, 0.5, 3]) histogram.observe(value);
  expect(writeText([histograms("h", "Help.", [['a="b"', histogram]])]).split("\n")).toEqual([
    "# HELP h Help.",
    "# TYPE h histogram",
    'h_bucket{a="b",le="0.1"} 2',
    'h_bucket{a="b",le="1"} 3',
    'h_bucket{a="b",le="+Inf"} 4',
    'h_sum{a="b"} 3.65',
    'h_count{a="b"} 4',
    "",
  ]);
});

const usage: ContainerUsage = {
  readAtMs: 9_500,
  cpu: {
    totalNs: 2.5e9,
    userNs: 2e9,
    systemNs: 5e8,
    throttledNs: 0,
    periods: 0,
    throttledPeriods: 0,
  },
  systemCpuNs: 0,
  onlineCpus: 2,
  memory: { usageBytes: 1000, inactiveFileBytes: 400, limitBytes: 2 ** 63 },
  pids: { current: 3, limit: null },
  block: { readBytes: 1, writeBytes: 2, reads: 3, writes: 4 },
  networks: [
    {
      name: "eth0",
      rxBytes: 10,
      rxPackets: 1,
      rxErrors: 0,
      rxDropped: 0,
      txBytes: 20,
      txPackets: 2,
      txErrors: 0,
      txDropped: 0,
    },
  ],
};

test("container metrics use cAdvisor's names and label format", () => {
  const labels = { "com.docker.swarm.service.name": "web", "a-b": "1", "a.b": "2" };
  const container = {
    id: "c1",
    name: "web.1",
    imageRef: "nginx",
    labels,
    startedAt: 4_000,
    health: { status: "unhealthy", failingStreak: 3, results: [] },
    limits: { memoryBytes: 0 },
  };
  const machine = { cpuSeconds: 7, memoryBytes: 100, memoryAvailableBytes: 40, load1: 0 };
  const text = writeText(
    containerFamilies([{ container: container as unknown as Container, usage }], machine, "/shoal"),
  );
  const own =
    'id="/shoal/c1",image="nginx",name="web.1",container_label_a_b="1",container_label_com_docker_swarm_service_name="web"';
  const lines = text.split("\n");
  expect(lines).toContain(`container_cpu_usage_seconds_total{${own},cpu="total"} 2.5`);
  expect(lines).toContain('container_cpu_usage_seconds_total{id="/",cpu="total"} 7');
  expect(lines).toContain(`container_memory_working_set_bytes{${own}} 600`);
  expect(lines).toContain('container_memory_working_set_bytes{id="/"} 60');
  expect(lines).toContain(`container_spec_memory_limit_bytes{${own}} 0`);
  expect(lines).toContain(`container_network_transmit_bytes_total{${own},interface="eth0"} 20`);
  expect(lines).toContain(`container_start_time_seconds{${own}} 4`);
  expect(lines).toContain(`container_health_state{${own}} 0`);
  expect(lines).toContain(`shoal_container_health_failing_streak{${own}} 3`);
  expect(text).not.toContain("container_threads_max");
});

test("counts requests by route pattern", () => {
  const recorder = new Recorder();
  const request = { method: "GET", route: "/containers/:id/json", seconds: 0.2 };
  recorder.recordRequest({ ...request, status: 200 });
  recorder.recordRequest({ ...request, status: 404 });
  expect([...recorder.requests.keys()]).toEqual(['method="GET",route="/containers/:id/json"']);
  expect([...recorder.statuses.values()]).toEqual([1, 1]);
});

test("counts a long operation when it starts, and records its result when it ends", () => {
  const { pulls } = new Recorder();
  const [first, second] = [beginOperation(pulls), beginOperation(pulls)];
  first(true, 3);
  expect(pulls).toMatchObject({ started: 2, running: 1, failed: 0 });
  second(false, 1);
  expect(pulls).toMatchObject({ started: 2, running: 0, failed: 1, seconds: { sum: 4 } });
});

test("the server collects once for concurrent scrapes, supports gzip, and serves only /metrics", async () => {
  let reads = 0;
  const log = { error: () => {} } as unknown as Log;
  const read = async () => {
    reads += 1;
    await new Promise(setImmediate);
    return [Buffer.from("up "), Buffer.from("1\n")];
  };
  const port = 20_000 + (process.pid % 10_000);
  const server = await openMetrics({ host: "127.0.0.1", port, read, log });
  try {
    const at = `http://127.0.0.1:${port}`;
    const plain = await fetch(`${at}/metrics`, { headers: { "accept-encoding": "identity" } });
    expect(await plain.text()).toBe("up 1\n");
    expect(plain.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
    const packed = await fetch(`${at}/metrics`, { headers: { "accept-encoding": "gzip" } });
    expect(packed.headers.get("content-encoding")).toBe("gzip");
    expect(await packed.text()).toBe("up 1\n");
    expect(reads).toBe(2);
    expect((await fetch(`${at}/`)).status).toBe(404);
    expect((await fetch(`${at}/metrics`, { method: "POST" })).status).toBe(405);
    await expect(openMetrics({ host: "127.0.0.1", port, read, log })).rejects.toThrow(
      `cannot listen on 127.0.0.1:${port} for the metrics`,
    );
  } finally {
    await server.close();
  }
});
