/** Defines the three classes of request fields, and the fields that several operations share. */
import { type Fields, under } from "./fields.ts";

/** Fields of one class, each with a sample value. Each is sent alone, on top of `context`. */
export type Group = { readonly fields: Fields; readonly context?: Fields } & (
  | { readonly class: "carried out" }
  /** The error must contain `words`. */
  | { readonly class: "refused"; readonly words: string }
  /** The table in docs/reference/docker-compatibility.md must list the field under `name`, by default the last part of its path. */
  | { readonly class: "without effect"; readonly name?: string }
);

export interface Operation {
  /** The method and path of a request that targets the test backend's objects. */
  readonly request: string;
  /** The fields that every request has. */
  readonly base?: Fields;
  readonly groups: readonly Group[];
}

export function carriedOut(fields: Fields, context: Fields = {}): Group {
  return { class: "carried out", fields, context };
}

export function refused(words: string, fields: Fields, context: Fields = {}): Group {
  return { class: "refused", words, fields, context };
}

/** Returns a group for each field, whose error must name the first part of its path. */
export function refusedByName(fields: Fields): Group[] {
  return Object.entries(fields).map(([path, value]) =>
    refused(path.split(/[.[]/)[0] ?? path, { [path]: value }),
  );
}

export function withoutEffect(fields: Fields, context: Fields = {}, name?: string): Group {
  return { class: "without effect", fields, context, ...(name !== undefined && { name }) };
}

/** Returns the groups with a prefix in front of each path. */
export function nested(prefix: string, groups: readonly Group[]): Group[] {
  return groups.map((group) => ({
    ...group,
    fields: under(prefix, group.fields),
    context: under(prefix, group.context ?? {}),
  }));
}

export const second = 1e9;
export const mebibyte: number = 2 ** 20;

export const health: Group = carriedOut(
  {
    Test: ["CMD", "b"],
    Interval: second,
    Timeout: second,
    Retries: 7,
    StartPeriod: second,
    StartInterval: second,
  },
  { Test: ["CMD", "a"] },
);

export const ulimit: Group = carriedOut(
  { Name: "nproc", Soft: 2, Hard: 9 },
  { Name: "nofile", Soft: 1, Hard: 5 },
);

const volume = { Type: "volume", Source: "first", Target: "/t" };
const bind = { Type: "bind", Source: "/s", Target: "/t" };
export const mount: readonly Group[] = [
  carriedOut({ Target: "/u", Source: "second", ReadOnly: true }, volume),
  carriedOut({ Type: "tmpfs" }, { Type: "volume", Target: "/t" }),
  withoutEffect({ Consistency: "cached" }, bind),
  carriedOut(
    under("BindOptions.", {
      Propagation: "rslave",
      NonRecursive: true,
      CreateMountpoint: true,
      ReadOnlyNonRecursive: true,
    }),
    { ...bind, ReadOnly: true },
  ),
  withoutEffect({ "BindOptions.ReadOnlyForceRecursive": true }, { ...bind, ReadOnly: true }),
  carriedOut(
    under("VolumeOptions.", {
      NoCopy: true,
      Labels: { a: "b" },
      Subpath: "sub",
      "DriverConfig.Name": "local",
      "DriverConfig.Options": { type: "tmpfs", device: "tmpfs" },
    }),
    { ...volume, "VolumeOptions.DriverConfig.Name": "" },
  ),
  carriedOut({ "ImageOptions.Subpath": "sub" }, { Type: "image", Source: "busybox", Target: "/t" }),
  carriedOut(under("TmpfsOptions.", { SizeBytes: mebibyte, Mode: 0o700, Options: [["exec"]] }), {
    Type: "tmpfs",
    Target: "/t",
    "TmpfsOptions.SizeBytes": 0,
  }),
];

export const endpoint: readonly Group[] = [
  carriedOut(
    {
      "IPAMConfig.IPv4Address": "10.0.0.9",
      "IPAMConfig.IPv6Address": "fd00::9",
      "IPAMConfig.LinkLocalIPs": ["169.254.1.1"],
      Links: ["a:b"],
      MacAddress: "02:00:00:00:00:09",
      Aliases: ["a"],
      DriverOpts: { "com.docker.network.endpoint.ifname": "lan0" },
      GwPriority: 5,
    },
    { Aliases: [] },
  ),
  withoutEffect(
    {
      NetworkID: "a",
      EndpointID: "a",
      Gateway: "10.0.0.1",
      IPAddress: "10.0.0.9",
      IPPrefixLen: 24,
      IPv6Gateway: "fd00::1",
      GlobalIPv6Address: "fd00::9",
      GlobalIPv6PrefixLen: 64,
      DNSNames: ["a"],
    },
    { Aliases: [] },
  ),
];

export const logQuery: readonly Group[] = [
  carriedOut(
    { "?follow": 1, "?stderr": 1, "?since": 5, "?timestamps": 1, "?tail": 1 },
    { "?stdout": 1 },
  ),
  carriedOut({ "?stdout": 1 }, { "?stderr": 1 }),
];

export const noMatch: Fields = { "?filters": { label: ["no-such-label"] } };
