/** The node key file of a simulated host. It is replaced atomically, as by a rename. */
import type { DataKeys, NodeKeyFile } from "../../src/io/cluster/node-key-file.ts";
import type { SimDisk } from "./disk.ts";
import type { SimProcess } from "./process.ts";

export class SimKeyFile {
  keys: DataKeys | null = null;
  readonly #disk: SimDisk;

  constructor(disk: SimDisk) {
    this.#disk = disk;
  }

  /** Opens the file on behalf of `process`. Pass null for read-only access from a checker. */
  open(process: SimProcess | null): NodeKeyFile {
    return {
      path: "/sim/swarm-node.key",
      saveIdentity: async () => {},
      dataKeys: async () => this.keys,
      saveDataKeys: async (keys) => {
        if (process === null) return;
        await this.#disk.perform(process, () => {
          this.keys = keys;
        });
      },
    };
  }
}
