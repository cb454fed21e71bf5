/** The headers that describe the server in each response that is not a stream. */
import { shoalVersion } from "../lib/version.ts";
import { apiVersion } from "./version.ts";

export const serverHeaders: Readonly<Record<string, string>> = {
  "api-version": apiVersion,
  "docker-experimental": "false",
  ostype: "linux",
  server: `Shoal/${shoalVersion} (linux)`,
};
