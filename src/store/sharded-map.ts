/**
 * A map that splits into shards once it is large. A `Map` rehashes all its entries in one step when
 * it grows or shrinks, which takes hundreds of milliseconds for a million.
 */

const unshardedSizeMax = 16_384;
const shardCount = 64;

export class ShardedMap<V> {
  #shards: Map<string, V>[] = [new Map()];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: string): V | undefined {
    return this.#findShard(key).get(key);
  }

  set(key: string, value: V): void {
    const shard = this.#findShard(key);
    const { size } = shard;
    this.#size += shard.set(key, value).size - size;
    if (this.#size > unshardedSizeMax && this.#shards.length === 1) {
      this.#shards = Array.from({ length: shardCount }, () => new Map());
      for (const [known, knownValue] of shard) this.#findShard(known).set(known, knownValue);
    }
  }

  delete(key: string): void {
    if (this.#findShard(key).delete(key)) this.#size -= 1;
  }

  /** Keys begin with a random ID or end with a number, so a few characters spread them evenly. */
  #findShard(key: string): Map<string, V> {
    const shards = this.#shards;
    if (shards.length === 1 || key.length < 2) return shards[0] as Map<string, V>;
    const last = key.length - 1;
    const hash = key.charCodeAt(0) * 31 + key.charCodeAt(last - 1) * 10 + key.charCodeAt(last);
    return shards[hash % shardCount] as Map<string, V>;
  }
}
