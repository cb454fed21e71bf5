/** The operating system of a simulated node. Its reboot command only leaves a mark. */
import type { RebootableHost } from "../../src/features/maintenance/node/rebooter.ts";

export class SimHost implements RebootableHost {
  readonly problem = null;
  isRequired = false;
  isOrdered = false;
  #bootCount = 1;

  get bootId(): string {
    return `boot-${this.#bootCount}`;
  }

  isRebootRequired(): boolean {
    return this.isRequired;
  }

  async reboot(): Promise<null> {
    this.isOrdered = true;
    return null;
  }

  boot(): void {
    this.#bootCount += 1;
    this.isRequired = false;
    this.isOrdered = false;
  }
}
