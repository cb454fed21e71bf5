/** The page's client for the Engine API. */
import type { ServiceJson, ServiceSpecJson } from "../../specs/engine-types.ts";
import { request } from "./session.ts";

export interface NodeJson {
  ID: string;
  Version: { Index: number };
  Spec: { Availability: string; [field: string]: unknown };
}
export interface TaskJson {
  ID: string;
  Slot?: number;
  NodeID?: string;
  DesiredState: string;
  Status: {
    State: string;
    Timestamp: string;
    Message?: string;
    Err?: string;
    ContainerStatus?: { ExitCode?: number };
  };
  Spec: { ContainerSpec?: { Image: string } };
}
export interface ExplanationJson {
  TaskID: string;
  TaskName: string;
  State: string;
  NodeName: string | null;
  Reason: string;
  Since: string;
  Nodes: readonly { NodeName: string; Fits: boolean; Reason: string }[];
}

/** An error response of the API, with the daemon's message. */
export class ApiError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Sends a request and returns the parsed response. Throws ApiError for an error status. */
export async function apiRequest<T>(method: string, path: string, body?: unknown): Promise<T> {
  const response = await request(`/api${path}`, {
    method,
    ...(body !== undefined && {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    }),
  });
  const text = await response.text();
  const parsed = text === "" ? null : JSON.parse(text);
  if (!response.ok)
    throw new ApiError(response.status, parsed?.message ?? `status ${response.status}`);
  return parsed as T;
}

export const getService = (id: string): Promise<ServiceJson> =>
  apiRequest("GET", `/services/${id}`);

export async function updateService(service: ServiceJson, spec: ServiceSpecJson): Promise<void> {
  await apiRequest("POST", `/services/${service.ID}/update?version=${service.Version.Index}`, spec);
}

export interface LogLine {
  readonly task: string;
  readonly node: string;
  readonly isError: boolean;
  readonly text: string;
}

/** Yields the last 100 log lines of a service's tasks, and then follows new lines. */
export async function* followLogs(serviceId: string, signal: AbortSignal): AsyncGenerator<LogLine> {
  const query = "stdout=1&stderr=1&follow=1&tail=100&details=1";
  const response = await request(`/api/services/${serviceId}/logs?${query}`, { signal });
  if (!response.ok || response.body === null) throw new Error(await response.text());
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let buffered = new Uint8Array();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const bytes = new Uint8Array(buffered.length + value.length);
    bytes.set(buffered);
    bytes.set(value, buffered.length);
    let offset = 0;
    // Parse Docker's log frames. The header has a stream type byte, three zero bytes and a
    // four-byte length.
    while (offset + 8 <= bytes.length) {
      const length = new DataView(bytes.buffer, offset + 4, 4).getUint32(0);
      if (offset + 8 + length > bytes.length) break;
      const isError = bytes[offset] === 2;
      yield parseLogLine(decoder.decode(bytes.subarray(offset + 8, offset + 8 + length)), isError);
      offset += 8 + length;
    }
    buffered = bytes.slice(offset);
  }
}

/**
 * Parses a log line. With `details=1`, each line starts with
 * `com.docker.swarm.node.id=…,com.docker.swarm.task.id=… `.
 */
function parseLogLine(line: string, isError: boolean): LogLine {
  const [, details = "", text = line] = /^(\S*com\.docker\.swarm\.\S*) (.*)$/s.exec(line) ?? [];
  const detail = (key: string) =>
    new RegExp(`com\\.docker\\.swarm\\.${key}=([^,]*)`).exec(details)?.[1];
  return {
    task: detail("task.id") ?? "",
    node: detail("node.id") ?? "",
    isError,
    text: text.trimEnd(),
  };
}
