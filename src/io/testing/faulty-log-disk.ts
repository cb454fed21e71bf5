/** A MemoryLogDisk on which a test can make any write operation fail. */
import type { LogFile } from "../raft-log/log-disk.ts";
import { MemoryLogDisk, systemError } from "./memory-log-disk.ts";

export class FaultyLogDisk extends MemoryLogDisk {
  /** Returns the error code with which the next operation fails, or null if it succeeds. */
  fault: () => string | null = () => null;

  override async open(name: string): Promise<LogFile> {
    this.#check();
    const file = await super.open(name);
    return {
      ...file,
      write: (bytes, offset) => {
        this.#check();
        file.write(bytes, offset);
      },
      sync: (mayBlock) => {
        const code = this.fault();
        if (code !== null) this.failNextSync = systemError(code, "injected");
        return file.sync(mayBlock);
      },
    };
  }

  override async create(name: string, contents: Uint8Array, bytes: number): Promise<void> {
    this.#check();
    await super.create(name, contents, bytes);
  }

  override async rename(from: string, to: string): Promise<void> {
    this.#check();
    await super.rename(from, to);
  }

  override async remove(name: string): Promise<void> {
    this.#check();
    await super.remove(name);
  }

  override async syncDirectory(): Promise<void> {
    this.#check();
    await super.syncDirectory();
  }

  #check(): void {
    const code = this.fault();
    if (code !== null) throw systemError(code, "injected");
  }
}
