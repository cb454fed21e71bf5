/** Types and helpers for test cases that check container options on the real kernel. */
import type { Fields } from "../../../conformance/request-fields/fields.ts";
import type { LoneNode } from "../../lib/lone-node.ts";

/** A kernel feature that a machine may lack. */
export type Feature =
  | "cgroup v1"
  | "block I/O weights"
  | "memory soft limits"
  | "real-time scheduling"
  | "a loop device"
  | "two CPUs"
  | "two memory nodes";

/** The container under test. */
export interface Subject {
  readonly node: LoneNode;
  readonly id: string;
  /** Runs a script in the container and returns its output. */
  sh(script: string): Promise<string>;
  /** Returns the output of the container's main process after it has exited. */
  output(): Promise<string>;
  /** Returns a value of `docker inspect` as JSON, once `ready` accepts it. */
  inspect(path: string, ready?: (json: string) => boolean): Promise<string>;
  /** Calls an endpoint of the container, for example `stop`. */
  post(endpoint: string): Promise<void>;
}

export interface Row {
  /** The fields under test. The result must match with all of them, and must not match if one is omitted. */
  readonly set: Fields;
  /** Other fields of the create request, or of the exec request in a test of exec. */
  readonly with?: Fields;
  /** A script for the container (or the exec instance) to run, or a function that examines the running container. */
  readonly observe: string | ((subject: Subject) => Promise<string>);
  readonly expect: RegExp;
  readonly needs?: Feature;
  /** Runs the case on a node of its own, which has the setting `userns-remap`. */
  readonly isRemapped?: true;
  /** Skips the runs that omit a field, because they would wait for something that does not happen. */
  readonly noControl?: true;
}

/** The directory on the node that contains the files for bind mounts. */
export const hostDirectory = "/mnt";

export function row(
  set: Fields,
  observe: Row["observe"],
  expect: RegExp,
  more: Partial<Row> = {},
): Row {
  return { set, observe, expect, ...more };
}

/** Returns a script that prints cgroup files. Pass the file names for both cgroup versions. */
export function cgroup(...files: string[]): string {
  return `cd /sys/fs/cgroup; cat ${files.join(" ")} 2>/dev/null`;
}
