/**
 * Tracks the images that the current round of garbage collection may still remove. A round decides
 * from information that ages, so every later use of an image withdraws its claim.
 */

export class RemovalClaims {
  #ids = new Set<string>();

  /** Call this before the round asks which images the swarm needs. */
  begin(ids: Iterable<string>): void {
    this.#ids = new Set(ids);
  }

  withdraw(id: string): void {
    this.#ids.delete(id);
  }

  /** Returns true if the image may be removed. The caller must remove it without waiting. */
  take(id: string): boolean {
    return this.#ids.delete(id);
  }

  end(): void {
    this.#ids.clear();
  }
}
