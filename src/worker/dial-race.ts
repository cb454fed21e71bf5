/** Dials managers in a staggered sequence, without waiting for a slow one to fail. */
import { after, type Clock } from "../lib/clock.ts";

export interface DialRaceOptions<C> {
  readonly clock: Clock;
  readonly connect: (address: string) => Promise<C>;
  /** The next address is dialed after this time, or as soon as a dial fails. */
  readonly staggerMs: number;
  /** No further dial starts once this returns false. */
  readonly isNeeded: () => boolean;
}

/**
 * Resolves with the first connection that opens. Connections that open later are closed. Rejects
 * with the last error if no connection opens.
 */
export function dialRace<C extends { close(reason: string): void }>(
  addresses: readonly string[],
  { clock, connect, staggerMs, isNeeded }: DialRaceOptions<C>,
): Promise<{ readonly address: string; readonly channel: C }> {
  return new Promise((resolve, reject) => {
    let nextIndex = 0;
    let pendingDials = 0;
    let settled = false;
    let cancel: () => void = () => {};
    let lastError: unknown = new Error("no manager is known");
    const dialNext = (): void => {
      cancel();
      if (settled) return;
      const address = isNeeded() ? addresses[nextIndex++] : undefined;
      if (address === undefined) {
        settled = pendingDials === 0;
        if (settled) reject(lastError);
        return;
      }
      pendingDials++;
      cancel = clock.wakeAt(after(clock.now(), staggerMs), dialNext);
      connect(address).then(
        (channel) => {
          if (settled) return channel.close("another manager connected first");
          settled = true;
          cancel();
          resolve({ address, channel });
        },
        (error: unknown) => {
          pendingDials--;
          lastError = error;
          dialNext();
        },
      );
    };
    dialNext();
  });
}
