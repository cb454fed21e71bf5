/** The page's client for the Engine API. */
import type { ServiceJson } from "../../specs/engine-types.ts";
import { request } from "./session.ts";

export interface NodeJson {
  ID: string;
  Version: { Index: number };
  Spec: { Availability: string; Labels?: Record<string, string>; [field: string]: unknown };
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
    ContainerStatus?: { ContainerID?: string };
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

/** Returns the response, or throws ApiError if it has an error status. */
export async function requireSuccess(response: Response): Promise<Response> {
  if (response.ok) return response;
  const body = (await response.json().catch(() => null)) as { message?: string } | null;
  throw new ApiError(response.status, body?.message ?? `status ${response.status}`);
}

/** Sends a request to the dashboard's server, and returns the parsed response. */
export async function jsonRequest<T>(method: string, path: string, body?: unknown): Promise<T> {
  const response = await request(path, {
    method,
    ...(body !== undefined && {
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    }),
  });
  const text = await (await requireSuccess(response)).text();
  return (text === "" ? null : JSON.parse(text)) as T;
}

/** Sends a request to the Engine API, and returns the parsed response. */
export function apiRequest<T>(method: string, path: string, body?: unknown): Promise<T> {
  return jsonRequest(method, `/api${path}`, body);
}

export const getService = (id: string): Promise<ServiceJson> =>
  apiRequest("GET", `/services/${id}`);

/** Lists the tasks of a service, including those that have finished. */
export function listTasks(serviceId: string): Promise<TaskJson[]> {
  const filters = JSON.stringify({ service: { [serviceId]: true } });
  return apiRequest("GET", `/tasks?${new URLSearchParams({ filters })}`);
}
