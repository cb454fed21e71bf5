/** Decides which test files belong to the quick tier. The full tier has all of them. */

/** The projects of vitest.config.ts, and the Rust tests. */
export type Kind = "unit" | "sim" | "cluster" | "native" | "vm" | "arm64" | "hosts";

export interface TestFile {
  readonly kind: Kind;
  /** The path from the root of the checkout. For Rust, it is the program's main source file. */
  readonly path: string;
  /** Whether `--long` changes what the file runs. */
  readonly hasLongTests?: boolean;
  /** Only Vite's loader can replace modules. Node's own is faster. */
  readonly mocksModules?: boolean;
  /** The number of workers in the shared swarm that the file uses. */
  readonly sharedWorkers?: string | undefined;
}

/** The only simulations, cluster tests and Rust integration tests of the quick tier. */
export const quickFiles: readonly string[] = [
  "sim/seeds.sim.ts",
  "sim/raft/seeds.sim.ts",
  "cluster-tests/swarm/everyday.cluster.ts",
  "native/crates/core/tests/containers/main.rs",
  "native/crates/runtime/tests/containers/main.rs",
];

/** The unit tests that the quick tier leaves out, by what they need. */
export const fullTierFiles: Readonly<Record<string, readonly string[]>> = {
  restic: [
    "/file-sources.",
    "/restic-checks.",
    "/restic-locks.",
    "/restic-servers.",
    "/restic-store.",
    "/swarm-backups/leader/images.",
  ],
  Pebble: ["/acme/acme.test.ts", "/acme/revocation.", "/acme/servers.", "/acme/wildcards."],
  "other versions of HAProxy": ["/haproxy-versions.test.ts"],
  "oauth2-proxy": ["/oauth2-proxy.test.ts"],
  "nginx and Traefik": ["/http-proxy/seeds.test.ts"],
  Chromium: [
    "/dashboard/page.test.ts",
    "/dashboard/first-page.test.ts",
    "/dashboard/stack-page.test.ts",
    "/login-forms.test.ts",
  ],
  Prometheus: ["/api/prometheus.test.ts"],
  "a registry": ["/registry-client/debian.test.ts", "/transfer/push.test.ts"],
  "a mail server": ["/notifier/adapters/sender.test.ts"],
  "zsh and fish": ["/cli/completion.test.ts"],
  "20 seconds or more": [
    "/orchestrator/converge.test.ts",
    "/docker-import/silence.test.ts",
    "/adapters/haproxy.test.ts",
    "/login/pipelines.test.ts",
    "/membership/swarm-node.test.ts",
    "/stacks/cli/project-deploy.test.ts",
    "/stacks/cli/wait.test.ts",
    "/runner/sandbox.test.ts",
    "/runner/scripts.test.ts",
  ],
};

export function isQuick({ kind, path }: TestFile): boolean {
  if (kind === "native" && path.includes("/src/")) return true;
  if (kind !== "unit") return quickFiles.includes(path);
  return !Object.values(fullTierFiles).some((parts) => parts.some((part) => path.includes(part)));
}

/** Returns whether the tests of this kind boot virtual machines, and so run only on request. */
export function bootsGuests(kind: Kind): boolean {
  return kind === "vm" || kind === "arm64" || kind === "hosts";
}

/** Returns whether a file installs packages, and so needs the host's network. */
export function needsRegistries({ path }: TestFile): boolean {
  return path.startsWith("cluster-tests/packages/");
}
