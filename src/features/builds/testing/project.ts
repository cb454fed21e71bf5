/** A project's directory and the sources of its images, for tests. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { onTestFinished } from "vitest";
import type { BuildSource, FilesSource } from "../model/source.ts";

export class TestProject {
  readonly directory: string = mkdtempSync(join(tmpdir(), "shoal-project-"));

  constructor(files: Readonly<Record<string, string>>) {
    onTestFinished(() => rmSync(this.directory, { recursive: true }));
    this.write(files);
  }

  path(name: string): string {
    return join(this.directory, name);
  }

  write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(this.path(name)), { recursive: true });
      writeFileSync(this.path(name), text);
    }
  }

  build(name: string, settings: Partial<BuildSource> = {}): BuildSource {
    return {
      kind: "build",
      name,
      context: { kind: "directory", path: this.directory },
      dockerfile: { path: "Dockerfile" },
      args: {},
      labels: {},
      target: "",
      contexts: {},
      localImages: {},
      secrets: {},
      usesCache: true,
      alwaysPull: false,
      cacheFrom: [],
      platform: null,
      constraints: [],
      network: "default",
      extraHosts: [],
      shmBytes: 0,
      ulimits: [],
      ...settings,
    };
  }

  files(
    name: string,
    paths: readonly string[],
    emptyDirectories: readonly string[] = [],
  ): FilesSource {
    return { kind: "files", name, directory: this.directory, paths, emptyDirectories };
  }
}
