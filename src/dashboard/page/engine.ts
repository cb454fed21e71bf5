/** The page's requests to the Engine API. */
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
export async function ask<T>(method: string, path: string, body?: unknown): Promise<T> {
  const response = await request(`/api${path}`, {
    method,
    ...(body !== undefined && {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    }),
  });
  const text = await response.text();
  const answer = text === "" ? null : JSON.parse(text);
  if (!response.ok)
    throw new ApiError(response.status, answer?.message ?? `status ${response.status}`);
  return answer as T;
}

export const getService = (id: string): Promise<ServiceJson> => ask("GET", `/services/${id}`);

export async function updateService(service: ServiceJson, spec: ServiceSpecJson): Promise<void> {
  await ask("POST", `/services/${service.ID}/update?version=${service.Version.Index}`, spec);
}

export interface LogLine {
  readonly task: string;
  readonly node: string;
  readonly isError: boolean;
  readonly text: string;
}

/** The last lines of a service's tasks on all nodes, then new ones as they come. */
export async function* logs(serviceId: string, signal: AbortSignal): AsyncGenerator<LogLine> {
  const query = "stdout=1&stderr=1&follow=1&tail=100&details=1";
  const response = await request(`/api/services/${serviceId}/logs?${query}`, { signal });
  if (!response.ok || response.body === null) throw new Error(await response.text());
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let held = new Uint8Array();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const bytes = new Uint8Array(held.length + value.length);
    bytes.set(held);
    bytes.set(value, held.length);
    let at = 0;
    // Frames as of `docker logs`: a byte for the stream, three of zero, four for the length.
    while (at + 8 <= bytes.length) {
      const length = new DataView(bytes.buffer, at + 4, 4).getUint32(0);
      if (at + 8 + length > bytes.length) break;
      const isError = bytes[at] === 2;
      yield lineOf(decoder.decode(bytes.subarray(at + 8, at + 8 + length)), isError);
      at += 8 + length;
    }
    held = bytes.slice(at);
  }
}

/** With details each line begins with `com.docker.swarm.node.id=…,com.docker.swarm.task.id=… `. */
function lineOf(whole: string, isError: boolean): LogLine {
  const [, details = "", text = whole] = /^(\S*com\.docker\.swarm\.\S*) (.*)$/s.exec(whole) ?? [];
  const of = (key: string) =>
    new RegExp(`com\\.docker\\.swarm\\.${key}=([^,]*)`).exec(details)?.[1];
  return { task: of("task.id") ?? "", node: of("node.id") ?? "", isError, text: text.trimEnd() };
}
