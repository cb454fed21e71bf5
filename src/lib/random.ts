/**
 * The only source of randomness. The simulator uses a fixed seed, and production code seeds it from
 * the OS (io/host/system-random.ts).
 */
export interface Random {
  /**
   * Returns a uniformly distributed integer in [0, limit). `limit` must be a positive safe integer.
   */
  below(limit: number): number;
  /**
   * Returns a new object ID: 25 base-36 characters, or about 129 random bits, as in swarmkit's
   * identity package.
   */
  id(): string;
}
