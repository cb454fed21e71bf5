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

/** Resolves with the first connection that opens and closes the later ones. Rejects with the last error if none opens. */
export function dialRace<C extends { close(reason: string): void }>(
  addresses: readonly string[],
  { clock, connect, staggerMs, isNeeded }: DialRaceOptions<C>,
): Promise<{ readonly address: string; readonly channel: C }> {
  return new Promise((resolve, reject) => {
    let nextIndex = 0;
    let pending = 0;
    let settled = false;
    let cancel: () => void = () => {};
    let lastError: unknown = new Error("no manager is known");
    const next = (): void => {
      cancel();
      if (settled) return;
      const address = isNeeded() ? addresses[nextIndex++] : undefined;
      if (address === undefined) {
        settled = pending === 0;
        if (settled) reject(lastError);
        return;
      }
      pending++;
      cancel = clock.wakeAt(after(clock.now(), staggerMs), next);
      connect(address).then(
        (channel) => {
          if (settled) return channel.close("another manager connected first");
          settled = true;
          cancel();
          resolve({ address, channel });
        },
        (error: unknown) => {
          pending--;
          lastError = error;
          next();
        },
      );
    };
    next();
  });
}
