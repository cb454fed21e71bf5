/** The files in the container of a task of soak/project.ts, and the scripts that read them. */
import { posix } from "node:path";
import type { ContainerFile } from "../../src/engine/containers/records.ts";
import { getMountImage, hasProjectFiles } from "../../src/model/image-mounts.ts";
import { readLabel, shoalLabels } from "../../src/model/labels.ts";
import type { AssignedTask } from "../../src/wire/session.ts";
import type { Outcome } from "../site.ts";
import type { Tree } from "./layers.ts";
import type { Files } from "./repository.ts";

const defaultShmBytes = 64 * 1024 ** 2;

export interface TaskFiles {
  /** The files of the task's images, by their references. */
  readonly images: ReadonlyMap<string, Tree>;
  readonly secrets: readonly ContainerFile[];
  readonly findVolume: (name: string) => Files | null;
}

export class ProjectTask {
  /** The command that the image's entrypoint runs for the task's first argument. */
  readonly command: string;
  readonly #task: AssignedTask;
  readonly #files: TaskFiles;

  constructor(task: AssignedTask, files: TaskFiles) {
    this.#task = task;
    this.#files = files;
    const cases = RegExp(`^${task.spec.container.args[0]}\\) (.*) ;;$`, "m");
    this.command = cases.exec(this.#read("/app/start"))?.[1] ?? "exit 127";
  }

  /** Stands in for the engine's placement of a project's files. It leaves the rows that exist alone. */
  placeFiles(): void {
    for (const mount of this.#task.spec.container.mounts.filter(hasProjectFiles)) {
      const files = this.#files.findVolume(mount.source ?? "");
      const { rows, ...others } = this.#files.images.get(getMountImage(mount) ?? "") ?? {};
      if (files === null) continue;
      if (rows !== undefined && files.rows.length === 0) files.rows.push(rows.trim());
      files.others = { ...files.others, ...others };
    }
  }

  /** Does the work of the job, and returns its exit code. */
  complete(): number {
    const [, from, to = ""] = /^cat (\S+) >>(\S+)/.exec(this.command) ?? [];
    const { mount, path } = this.#locate(to);
    const files = this.#files.findVolume(mount?.source ?? "");
    if (from === undefined || files === null) return 1;
    files.others = { ...files.others, [path]: this.#read(to) + this.#read(from) };
    return 0;
  }

  /** Runs a probe of judges/projects.ts. */
  execute(script: string): Outcome {
    const outputs = script.split("; ").map((command) => {
      const [program, ...args] = command.split(" ");
      if (program === "exec" || program === "true") return "";
      if (program === "echo") return "\n";
      if (program === "cat") return args.map((path) => this.#read(path)).join("");
      if (program === "df") return `${this.#readShmBytes() / 1024}\n`;
      if (program !== "grep") throw new Error(`a simulated task cannot run "${command}"`);
      const [wanted, lines] = args.slice(1, 3).map((path) => this.#read(path).split("\n"));
      return `${lines?.find((line) => wanted?.includes(line)) ?? ""}\n`;
    });
    return { code: 0, out: outputs.join(""), err: "" };
  }

  #readShmBytes(): number {
    const options = readLabel(shoalLabels.containerOptions, this.#task.serviceLabels);
    return options?.shm_size ?? defaultShmBytes;
  }

  /** A missing file is empty. */
  #read(target: string): string {
    const { images, secrets, findVolume } = this.#files;
    const secret = secrets.find((file) => file.target === target);
    if (secret !== undefined) return Buffer.from(secret.content).toString();
    const { mount, path } = this.#locate(target);
    const source = mount?.source ?? this.#task.spec.container.image;
    const tree = mount?.kind === "volume" ? findVolume(source)?.others : images.get(source);
    return tree?.[path] ?? "";
  }

  /** Returns the mount that has a path of the container, and the path in its source. */
  #locate(target: string) {
    const { mounts } = this.#task.spec.container;
    const mount = mounts.find((one) => `${target}/`.startsWith(`${one.target}/`));
    const subpath = mount?.imageSubpath ?? mount?.volume?.subpath ?? "";
    return { mount, path: posix.join("/", subpath, target.slice(mount?.target.length)).slice(1) };
  }
}
