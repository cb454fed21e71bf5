/** A backend that only lists the routes of the state. */
import type { HttpBackend } from "../../backend/http.ts";
import { failure } from "../../lib/errors.ts";
import type { FakeState } from "./fake-state.ts";

const unavailable = () => Promise.reject(failure("unavailable", "the fake has no HTTP proxy"));

export function fakeHttp(state: FakeState): HttpBackend {
  return {
    settings: unavailable,
    updateSettings: async () => [],
    authority: unavailable,
    routes: async () => ({ Routes: state.routes ?? [], Warnings: [] }),
    nodes: async () => ({ Nodes: [], Warnings: [] }),
    traffic: async () => ({ windowMs: 0, routes: [] }),
    logs: unavailable,
    renew: async () => [],
  };
}
