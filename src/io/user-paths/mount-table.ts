/** Finds the file system of a path in the kernel's mount table, without touching that file system. */

import { followLinks } from "../../lib/follow-links.ts";

export interface FileSystem {
  /** The device number, which all mounts of one file system share. */
  readonly device: string;
  readonly point: string;
  readonly type: string;
}

interface Mount extends FileSystem {
  readonly id: string;
}

export class MountTable {
  /** Keyed by the ID of the parent mount and the mount point. The root's parent has the ID "". */
  readonly #mounts = new Map<string, Mount>();

  /** Parses the format of /proc/PID/mountinfo. */
  constructor(text: string) {
    const lines = text.split("\n").flatMap((line) => (line === "" ? [] : [line.split(" ")]));
    const ids = new Set(lines.map(([id]) => id));
    for (const fields of lines) {
      const [id = "", parentId = "", device = "", , escapedPoint = ""] = fields;
      const point = decodeMountField(escapedPoint);
      const type = fields[fields.indexOf("-", 6) + 1] ?? "";
      const parent = ids.has(parentId) && parentId !== id ? parentId : "";
      this.#mounts.set(`${parent} ${point}`, { id, device, point, type });
    }
  }

  /** Returns all mounts, including those that another mount hides. */
  all(): readonly FileSystem[] {
    return [...this.#mounts.values()];
  }

  /** Returns the visible mount that contains an absolute path without symlinks. */
  find(path: string): FileSystem | null {
    return this.along(path).at(-1) ?? null;
  }

  /** Returns the mounts through which the kernel passes to reach such a path, outermost first. */
  along(path: string): readonly FileSystem[] {
    const mounts: Mount[] = [];
    let prefix = "";
    for (const part of ["", ...path.split("/").filter((name) => name !== "")]) {
      prefix = prefix === "/" ? `/${part}` : `${prefix}/${part}`;
      const lowest = this.#child(mounts.at(-1), prefix);
      if (lowest === undefined) continue;
      // Several mounts can be stacked on one mount point. The kernel reuses IDs, so a table that
      // changed while it was read can have a cycle.
      mounts.push(followLinks(lowest, (mount) => this.#child(mount, prefix)).at(-1) ?? lowest);
    }
    return mounts;
  }

  /** Returns the visible mounts strictly below an absolute path without symlinks. */
  below(path: string): readonly FileSystem[] {
    const prefix = path === "/" ? path : `${path}/`;
    return this.all().filter(
      (mount) =>
        mount.point !== path && mount.point.startsWith(prefix) && this.find(mount.point) === mount,
    );
  }

  #child(parent: Mount | undefined, point: string): Mount | undefined {
    return this.#mounts.get(`${parent?.id ?? ""} ${point}`);
  }
}

/** Decodes the octal escapes with which the kernel writes spaces and backslashes. */
export function decodeMountField(field = ""): string {
  return field.replaceAll(/\\([0-7]{3})/g, (_, octal: string) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
}
