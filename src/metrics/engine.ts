/** The engine of one machine with dockerd's names, and what dockerd does not tell. */
import type { SystemInfo } from "../backend/system.ts";
import type { Histogram } from "../lib/histogram.ts";
import type { Container } from "../model/container.ts";
import type { MachineLoad } from "./containers.ts";
import type { Recorder } from "./recorder.ts";
import { type Family, family, gauge, histograms, writeLabels } from "./text.ts";

export interface EngineFigures {
  readonly info: SystemInfo;
  readonly load: MachineLoad;
  readonly containers: readonly Container[];
  readonly events: { readonly published: number; readonly listeners: number };
  readonly images: { readonly count: number; readonly layersBytes: number };
  readonly volumes: number;
  /** Of the file system that has the data root. */
  readonly disk: { readonly sizeBytes: number; readonly availableBytes: number };
  readonly process: {
    readonly cpuSeconds: number;
    readonly memoryBytes: number;
    readonly startedAtMs: number;
    /** Delays of the event loop, in seconds. */
    readonly loopDelays: Histogram;
    /** The longest delay of the last minute. */
    readonly loopDelayMaxMs: number;
  };
}

export function engineFamilies(figures: EngineFigures, recorder: Recorder): readonly Family[] {
  const { info, load, containers, events, images, disk } = figures;
  const stateOf = ({ state, paused }: Container) =>
    paused ? "paused" : state === "running" ? "running" : "stopped";
  const states = ["paused", "running", "stopped"].map((state) => {
    const count = containers.filter((one) => stateOf(one) === state).length;
    return [writeLabels({ state }), count] as const;
  });
  const about = writeLabels({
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
    family("gauge", "engine_daemon_engine_info", "This engine.", [[about, 1]]),
    gauge("engine_daemon_engine_cpus_cpus", "Processors of this machine.", info.cpus),
    gauge("engine_daemon_engine_memory_bytes", "Memory of this machine.", info.memoryBytes),
    gauge("machine_cpu_cores", "Processors of this machine, by cAdvisor's name.", info.cpus),
    gauge("machine_memory_bytes", "Memory, by cAdvisor's name.", info.memoryBytes),
    family("gauge", "engine_daemon_container_states_containers", "Containers by state.", states),
    histogramsBy(
      "engine_daemon_container_actions_seconds",
      "Work on containers.",
      recorder.actions,
    ),
    family("counter", "engine_daemon_events_total", "Events of this engine.", [
      ["", events.published],
    ]),
    gauge("engine_daemon_events_subscribers_total", "Who listens to events.", events.listeners),
    family("gauge", "shoal_containers_unhealthy", "Containers whose health check fails.", [
      ["", containers.filter(({ health }) => health?.status === "unhealthy").length],
    ]),
    ...buildFamilies(recorder),
    ...pullFamilies(recorder),
    gauge("shoal_node_load1", "Load average of one minute.", load.load1),
    gauge("shoal_data_root_size_bytes", "File system of the data root.", disk.sizeBytes),
    gauge("shoal_data_root_available_bytes", "What is free there.", disk.availableBytes),
    gauge("shoal_images", "Images of this node.", images.count),
    gauge("shoal_images_layers_bytes", "Unpacked layers of all images.", images.layersBytes),
    gauge("shoal_volumes", "Volumes of this node.", figures.volumes),
    histogramsBy(
      "shoal_api_request_duration_seconds",
      "Answers of the Engine API.",
      recorder.requests,
    ),
    family(
      "counter",
      "shoal_api_responses_total",
      "Answers of the Engine API by status.",
      recorder.statuses,
    ),
    family("counter", "process_cpu_seconds_total", "Processor time of shoald.", [
      ["", figures.process.cpuSeconds],
    ]),
    gauge("process_resident_memory_bytes", "Memory of shoald.", figures.process.memoryBytes),
    gauge("process_start_time_seconds", "Start of shoald.", figures.process.startedAtMs / 1000),
    histograms("shoal_event_loop_delay_seconds", "Delay of the event loop of shoald.", [
      ["", figures.process.loopDelays],
    ]),
    gauge(
      "shoal_event_loop_delay_max_seconds",
      "Longest delay of the event loop in the last minute.",
      figures.process.loopDelayMaxMs / 1000,
    ),
  ];
}

function buildFamilies({ builds, steps }: Recorder): readonly Family[] {
  return [
    family("counter", "builder_builds_triggered_total", "Builds that began.", [["", builds.begun]]),
    family("counter", "builder_builds_failed_total", "Builds that failed or were stopped.", [
      ["", builds.failed],
    ]),
    gauge("shoal_builds_running", "Builds that run.", builds.running),
    histograms("shoal_build_duration_seconds", "Builds that ended.", [["", builds.seconds]]),
    family("counter", "shoal_build_steps_total", "Steps of builds by result.", steps),
  ];
}

function pullFamilies({ pulls }: Recorder): readonly Family[] {
  const action = writeLabels({ action: "pull" });
  return [
    histograms("engine_daemon_image_actions_seconds", "Work on images.", [[action, pulls.seconds]]),
    gauge("shoal_image_pulls_running", "Images that are being pulled.", pulls.running),
    family("counter", "shoal_image_pulls_failed_total", "Pulls that failed or were stopped.", [
      ["", pulls.failed],
    ]),
  ];
}

function histogramsBy(name: string, help: string, all: ReadonlyMap<string, Histogram>): Family {
  return histograms(name, help, all);
}
