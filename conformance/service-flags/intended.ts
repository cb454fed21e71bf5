/** The differences from the Docker CLI that are intended. docs/reference/docker-compatibility.md lists them for users. */
import { isDeepStrictEqual } from "node:util";
import type { MountJson, PortConfig } from "../../src/specs/engine-types.ts";
import type { Comparison, Difference } from "./compare.ts";
import type { Case } from "./generate.ts";

export interface IntendedDifference {
  readonly reason: string;
  explains(difference: Difference, comparison: Comparison): boolean;
}

export const intendedDifferences: readonly IntendedDifference[] = [
  {
    reason: "Shoal refuses an option that would have no effect. Docker ignores it.",
    explains: ({ path }, { shoal }) =>
      path === "refusal" &&
      /--log-opt has no effect|applies only to containers|apply only to Windows|max-concurrent can only/.test(
        shoal.refusal ?? "",
      ),
  },
  {
    reason:
      "Shoal applies --health-start-interval and --max-concurrent in an update. Docker ignores them.",
    explains: ({ path }, { generated, shoal }) => {
      if (generated.verb !== "update") return false;
      if (path.endsWith(".MaxConcurrent")) return has(generated, "max-concurrent");
      const isAboutHealth =
        path.includes(".Healthcheck") || /conflicts with --health/.test(shoal.refusal ?? "");
      const others = generated.flags.filter(({ name }) => /^health-(?!start-interval)/.test(name));
      const isOnlyCause = others.length === 0 || path.endsWith(".StartInterval");
      return isAboutHealth && isOnlyCause && has(generated, "health-start-interval");
    },
  },
  {
    reason:
      "A port or a mount that one command removes and adds is added. Docker only removes it, which closes the port or leaves the tasks without their volume.",
    explains: ({ path, docker = [], shoal }, { generated }) => {
      const flag = { Ports: "publish", Mounts: "mount" }[path.split(".").at(-1) ?? ""];
      if (!has(generated, `${flag}-rm`) || !has(generated, `${flag}-add`)) return false;
      const removedTargets = generated.flags
        .filter(({ name }) => name === "mount-rm")
        .map(({ value }) => value);
      const existingPorts = generated.existing.EndpointSpec?.Ports ?? [];
      const isAddedAgain = (entry: MountJson & PortConfig): boolean =>
        flag === "mount"
          ? removedTargets.includes(entry.Target ?? "")
          : includes(existingPorts, entry);
      const rest = ((shoal ?? []) as object[]).filter(
        (entry) => includes(docker, entry) || !isAddedAgain(entry),
      );
      return isDeepStrictEqual(rest, unique(docker));
    },
  },
  {
    reason: "A port that one update adds twice is published once. Docker sends it twice.",
    explains: ({ path, docker, shoal }) =>
      path.endsWith(".Ports") && isDeepStrictEqual(unique(docker), shoal),
  },
  {
    reason:
      "An update leaves the image, the mounts and the ulimits as they are unless a flag names them. Docker adds the default tag and sorts them, which can replace every task.",
    explains: ({ path, shoal }, { generated }) => {
      const field = /ContainerSpec\.(Image|Mounts|Ulimits)$/.exec(path)?.[1] as
        | "Image"
        | "Mounts"
        | "Ulimits"
        | undefined;
      if (field === undefined || generated.verb !== "update") return false;
      const isNamed = generated.flags.some(({ name }) =>
        name.startsWith(field.toLowerCase().replace(/s$/, "")),
      );
      return (
        !isNamed && isDeepStrictEqual(shoal, generated.existing.TaskTemplate.ContainerSpec?.[field])
      );
    },
  },
  {
    reason:
      "Shoal accepts --replicas in the update of a replicated job, and --no-resolve-image and --with-registry-auth in a rollback. Docker refuses them.",
    explains: ({ path }, { generated, docker }) => {
      if (path !== "refusal") return false;
      if (docker.refusal?.startsWith("replicas can only"))
        return generated.existing.Mode.ReplicatedJob !== undefined;
      const isAllowed = /^(rollback|detach|quiet|no-resolve-image|with-registry-auth)$/;
      return (
        /^other flags may not/.test(docker.refusal ?? "") &&
        generated.flags.every(({ name }) => isAllowed.test(name))
      );
    },
  },
  {
    reason: "In `--network name=NAME`, the name keeps its case. Docker does not find the network.",
    explains: ({ path }, { generated, docker }) =>
      path === "refusal" &&
      /networks\/mixed$/.test(docker.refusal ?? "") &&
      generated.flags.some(({ value }) => value === "name=Mixed"),
  },
  {
    reason:
      "Shoal accepts the mount options of both Docker 28 and 29, and requires a target as 28 does.",
    explains: ({ path }, { docker, shoal, dockerVersion }) =>
      path === "refusal" &&
      (dockerVersion === 28
        ? /bind-create-src' must be/.test(docker.refusal ?? "")
        : /bind-nonrecursive is deprecated|boolean value \("True"\)/.test(docker.refusal ?? "") ||
          /target is required/.test(shoal.refusal ?? "")),
  },
  {
    reason:
      "The Docker CLI crashes, for example for --replicas-max-per-node on a service without placement settings.",
    explains: ({ path }, { docker }) => path === "refusal" && /^panic: /.test(docker.refusal ?? ""),
  },
  {
    reason:
      "With --with-registry-auth, an image ID needs no credentials. Docker refuses it, or sends those of Docker Hub.",
    explains: ({ path, shoal }, { docker }) =>
      path === "refusal"
        ? /cannot specify 64-byte hexadecimal/.test(docker.refusal ?? "")
        : path === "registryUser" &&
          shoal === "" &&
          /"Image":"sha256:/.test(JSON.stringify(docker.spec)),
  },
  {
    reason:
      "An update pins its image, and sorts and deduplicates DNS settings, as Docker 28 does. Docker 29.5 does not pin, and has another order.",
    explains: ({ path, docker, shoal }, { generated, dockerVersion }) => {
      if (dockerVersion === 28 || generated.verb !== "update") return false;
      if (/DNSConfig\.\w+$/.test(path)) {
        return isDeepStrictEqual(unique(docker).sort(), unique(shoal).sort());
      }
      if (!has(generated, "image")) return false;
      if (path.endsWith(".Image")) return String(shoal).startsWith(`${docker}@`);
      return /\.Placement(\.Platforms)?$/.test(path);
    },
  },
];

function has({ flags }: Case, flag: string): boolean {
  return flags.some(({ name }) => name === flag);
}

function includes(list: unknown, entry: unknown): boolean {
  return (list as unknown[]).some((other) => isDeepStrictEqual(other, entry));
}

function unique(list: unknown = []): unknown[] {
  return (list as unknown[]).filter((entry, index, all) => !includes(all.slice(0, index), entry));
}
