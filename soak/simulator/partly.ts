/** Completes the stand-ins that have only some methods of an interface. */
import { failure } from "../../src/lib/errors.ts";

/** Returns an object whose methods, apart from the given ones, fail as not simulated. */
export function partly<T extends object>(known: object = {}): T {
  const refuse = (key: string | symbol) => () => {
    throw failure("not-implemented", `a simulated node does not have the operation ${String(key)}`);
  };
  return new Proxy(known, { get: (target, key) => Reflect.get(target, key) ?? refuse(key) }) as T;
}

/** Returns an object that stands for whatever `find` returns at the time of each call. */
export function following<T extends object>(find: () => T): T {
  const get = (_: object, key: string | symbol) => {
    const value: unknown = Reflect.get(find(), key);
    return typeof value === "function" ? value.bind(find()) : value;
  };
  return new Proxy({}, { get }) as T;
}
