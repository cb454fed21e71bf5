/** The engine metrics of one node. They use dockerd's names where dockerd has an equivalent. */
import type { SystemInfo } from "../backend/system.ts";
import type { Histogram } from "../lib/histogram.ts";
import type { Container } from "../model/container.ts";
import type { HostLoad } from "./containers.ts";
import type { Recorder } from "./recorder.ts";
import { type Family, family, gauge, histograms, writeLabels } from "./text.ts";

export interface EngineMetrics {
  readonly info: SystemInfo;
  readonly load: HostLoad;
  readonly containers: readonly Container[];
  readonly events: { readonly published: number; readonly listeners: number };
  readonly images: { readonly count: number; readonly layersBytes: number };
  readonly volumes: number;
  /** The size and free space of the filesystem that contains the data root. */
  readonly disk: { readonly sizeBytes: number; readonly availableBytes: number };
  readonly process: {
    readonly cpuSeconds: number;
    readonly memoryBytes: number;
    readonly startedAtMs: number;
    /** The event loop delays, in seconds. */
    readonly loopDelays: Histogram;
    /** The longest event loop delay in the last minute. */
    readonly loopDelayMaxMs: number;
  };
}

export function engineFamilies(metrics: EngineMetrics, recorder: Recorder): readonly Family[] {
  const { info, load, containers, events, images, disk } = metrics;
  const getState = ({ state, paused }: Container) =>
    paused ? "paused" : state === "running" ? "running" : "stopped";
  const states = ["paused", "running", "stopped"].map((state) => {
    const count = containers.filter((container) => getState(container) === state).length;
    return [writeLabels({ state }), count] as const;
  });
  const infoLabels = writeLabels({
    architecture: info.architecture,
    commit: info.gitCommit,
    daemon_id: info.id,
    graphdriver: info.storageDriver,
    kernel: info.kernelVersion,
    os: info.operatingSystem,
    os_type: "linux",
    os_version: info.osVersion,
    version: info.version,
  });
  return [
    family("gauge", "engine_daemon_engine_info", "Information about the engine and its host.", [
      [infoLabels, 1],
    ]),
    gauge("engine_daemon_engine_cpus_cpus", "Number of CPUs on the host.", info.cpus),
    gauge("engine_daemon_engine_memory_bytes", "Total memory of the host.", info.memoryBytes),
    gauge("machine_cpu_cores", "Number of CPUs on the host (cAdvisor name).", info.cpus),
    gauge("machine_memory_bytes", "Total memory of the host (cAdvisor name).", info.memoryBytes),
    family("gauge", "engine_daemon_container_states_containers", "Containers by state.", states),
    histogramsBy(
      "engine_daemon_container_actions_seconds",
      "Duration of container operations.",
      recorder.actions,
    ),
    family("counter", "engine_daemon_events_total", "Number of events published.", [
      ["", events.published],
    ]),
    gauge(
      "engine_daemon_events_subscribers_total",
      "Number of event subscribers.",
      events.listeners,
    ),
    family("gauge", "shoal_containers_unhealthy", "Containers whose health check fails.", [
      ["", containers.filter(({ health }) => health?.status === "unhealthy").length],
    ]),
    ...buildFamilies(recorder),
    ...pullFamilies(recorder),
    gauge("shoal_node_load1", "One-minute load average.", load.load1),
    gauge("shoal_data_root_size_bytes", "Size of the data root's filesystem.", disk.sizeBytes),
    gauge(
      "shoal_data_root_available_bytes",
      "Free space on the data root's filesystem.",
      disk.availableBytes,
    ),
    gauge("shoal_images", "Number of images on this node.", images.count),
    gauge("shoal_images_layers_bytes", "Size of all unpacked image layers.", images.layersBytes),
    gauge("shoal_volumes", "Number of volumes on this node.", metrics.volumes),
    histogramsBy(
      "shoal_api_request_duration_seconds",
      "Duration of Engine API requests.",
      recorder.requests,
    ),
    family(
      "counter",
      "shoal_api_responses_total",
      "Engine API responses by status code.",
      recorder.statuses,
    ),
    family("counter", "process_cpu_seconds_total", "CPU time consumed by shoald.", [
      ["", metrics.process.cpuSeconds],
    ]),
    gauge(
      "process_resident_memory_bytes",
      "Resident memory of shoald.",
      metrics.process.memoryBytes,
    ),
    gauge(
      "process_start_time_seconds",
      "Start time of shoald, in Unix time.",
      metrics.process.startedAtMs / 1000,
    ),
    histograms("shoal_event_loop_delay_seconds", "Event loop delay of shoald.", [
      ["", metrics.process.loopDelays],
    ]),
    gauge(
      "shoal_event_loop_delay_max_seconds",
      "Longest delay of the event loop in the last minute.",
      metrics.process.loopDelayMaxMs / 1000,
    ),
  ];
}

function buildFamilies({ builds, steps }: Recorder): readonly Family[] {
  return [
    family("counter", "builder_builds_triggered_total", "Number of builds started.", [
      ["", builds.started],
    ]),
    family("counter", "builder_builds_failed_total", "Builds that failed or were stopped.", [
      ["", builds.failed],
    ]),
    gauge("shoal_builds_running", "Number of builds in progress.", builds.running),
    histograms("shoal_build_duration_seconds", "Duration of finished builds.", [
      ["", builds.seconds],
    ]),
    family("counter", "shoal_build_steps_total", "Build steps by result.", steps),
  ];
}

function pullFamilies({ pulls }: Recorder): readonly Family[] {
  const action = writeLabels({ action: "pull" });
  return [
    histograms("engine_daemon_image_actions_seconds", "Duration of image operations.", [
      [action, pulls.seconds],
    ]),
    gauge("shoal_image_pulls_running", "Images that are being pulled.", pulls.running),
    family("counter", "shoal_image_pulls_failed_total", "Pulls that failed or were stopped.", [
      ["", pulls.failed],
    ]),
  ];
}

function histogramsBy(
  name: string,
  help: string,
  byLabels: ReadonlyMap<string, Histogram>,
): Family {
  return histograms(name, help, byLabels);
}
