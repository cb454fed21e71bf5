/** Checks which AppArmor profiles the host has loaded, and loads the default profile. */

import { existsSync, readFileSync } from "node:fs";
import { execute } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { defaultAppArmorProfile, unconfinedProfile } from "../../../model/apparmor.ts";
import { defaultProfileText } from "./default-profile.ts";

const parserTimeoutMs = 60_000;

export interface AppArmorPaths {
  readonly enabled: string;
  readonly profiles: string;
  readonly parser: string;
}

const systemPaths: AppArmorPaths = {
  enabled: "/sys/module/apparmor/parameters/enabled",
  profiles: "/sys/kernel/security/apparmor/profiles",
  parser: "apparmor_parser",
};

export class AppArmor {
  readonly #log: Log;
  readonly #paths: AppArmorPaths;
  readonly #isEnabled: boolean;
  /** The reason why the last attempt to load the default profile failed, or null. */
  #problem: string | null = null;
  #loading: Promise<void> | null = null;

  constructor(log: Log, paths: AppArmorPaths = systemPaths) {
    this.#log = log;
    this.#paths = paths;
    this.#isEnabled = readTextOrNull(paths.enabled)?.startsWith("Y") === true;
  }

  /** True if containers get the default profile. */
  get isActive(): boolean {
    return this.#isEnabled && this.#problem === null;
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    if (this.#problem === null) return [];
    return [`WARNING: AppArmor is enabled, but containers start unconfined: ${this.#problem}`];
  }

  /**
   * Returns the profile to apply, or "" if the host can apply neither the default profile nor
   * "unconfined". Throws "invalid" for any other profile that is not loaded.
   */
  async resolve(requested: string): Promise<string> {
    if (requested === unconfinedProfile) return this.#isEnabled ? requested : "";
    if (requested === defaultAppArmorProfile) {
      if (this.#isEnabled) await this.#ensureDefault();
      return this.isActive ? requested : "";
    }
    if (this.#isEnabled && this.#loadedProfiles()?.includes(requested)) return requested;
    const reason = this.#isEnabled
      ? "it is not loaded; load it with apparmor_parser"
      : "AppArmor is not enabled on this host";
    throw failure("invalid", `cannot apply the AppArmor profile "${requested}": ${reason}`);
  }

  /**
   * Loads the default profile if it is missing. This runs at every use, because package upgrades
   * and aa-remove-unknown can unload it at any time.
   */
  async #ensureDefault(): Promise<void> {
    this.#loading ??= this.#loadDefault()
      .then((problem) => {
        if (problem !== null && problem !== this.#problem) {
          this.#log.warn({ problem }, "AppArmor is enabled, but containers start unconfined");
        }
        this.#problem = problem;
      })
      .finally(() => {
        this.#loading = null;
      });
    await this.#loading;
  }

  /** Resolves to null if the profile is loaded, or else to the reason. A loaded profile is never replaced. */
  async #loadDefault(): Promise<string | null> {
    const loaded = this.#loadedProfiles();
    if (loaded === null) return `${this.#paths.profiles} cannot be read. Mount securityfs.`;
    if (loaded.includes(defaultAppArmorProfile)) return null;
    const problem = await this.#runParser(
      defaultProfileText(existsSync("/etc/apparmor.d/abi/3.0")),
    );
    // Another daemon may have loaded it at the same time.
    return this.#loadedProfiles()?.includes(defaultAppArmorProfile) ? null : problem;
  }

  async #runParser(profile: string): Promise<string | null> {
    const env = { PATH: `${process.env["PATH"] ?? "/usr/bin"}:/usr/sbin:/sbin` };
    const options = { env, input: profile, timeoutMs: parserTimeoutMs };
    const { outcome, problem } = await execute(
      this.#paths.parser,
      ["--add", "--skip-cache"],
      options,
    );
    if (outcome === "missing")
      return "apparmor_parser is not installed. Install the apparmor package.";
    return problem === null ? null : `apparmor_parser failed: ${problem}`;
  }

  /**
   * Returns the names of the loaded profiles. Each line of the file is a name followed by its mode,
   * such as "docker-default (enforce)".
   */
  #loadedProfiles(): readonly string[] | null {
    const lines = readTextOrNull(this.#paths.profiles)?.split("\n");
    return lines?.map((line) => line.replace(/ \(\w+\)$/, "")) ?? null;
  }
}

function readTextOrNull(path: string): string | null {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return null;
  }
}
