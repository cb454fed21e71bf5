/** A backend for a swarm without HTTP routes. */
import type { HttpBackend } from "../../backend/http.ts";
import { failure } from "../../lib/errors.ts";

const unavailable = () => Promise.reject(failure("unavailable", "the fake has no HTTP proxy"));

export const fakeHttp: HttpBackend = {
  settings: unavailable,
  updateSettings: async () => [],
  authority: unavailable,
  routes: async () => ({ Routes: [], Warnings: [] }),
  nodes: async () => [],
  traffic: async () => ({ windowMs: 0, routes: [] }),
  renew: async () => [],
};
