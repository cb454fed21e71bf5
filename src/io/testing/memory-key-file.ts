/** An in-memory node key file for tests. It can be copied at any time and made to fail. */
import type { DataKeys, NodeKeyFile } from "../cluster/node-key-file.ts";

export class MemoryKeyFile implements NodeKeyFile {
  readonly path = "/memory/swarm-node.pem";
  keys: DataKeys | null;
  failNextSave: Error | null = null;
  onChange: (() => void) | null = null;
  constructor(keys: DataKeys | null = null) {
    this.keys = keys;
  }
  copy(): MemoryKeyFile {
    return new MemoryKeyFile(this.keys);
  }
  async saveIdentity(): Promise<void> {}
  async dataKeys(): Promise<DataKeys | null> {
    return this.keys;
  }
  async saveDataKeys(keys: DataKeys | null): Promise<void> {
    const error = this.failNextSave;
    this.failNextSave = null;
    if (error !== null) throw error;
    this.keys = keys;
    this.onChange?.();
  }
}
