/**
 * Confines unexpected errors to the request that caused them. An exception in a callback, an
 * `error` event without a listener and an unhandled rejection normally stop the process. If such an
 * error comes from work in a scope, only that work fails.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";

/** How long faults are still attributed to a scope after its work has finished. */
const lingerMs = 2_000;

interface Scope {
  isOpen: boolean;
  fail(error: unknown): void;
}

const scopes = new AsyncLocalStorage<Scope | null>();
let openScopes = 0;

/**
 * Runs `work` in a scope. After an uncaught error, the signal passed to `work` is aborted and the
 * result rejects with ShoalError("internal"). `component` names the part of the daemon in the log
 * and in the error.
 */
export function inFaultScope<T>(
  component: string,
  log: Log,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const faulted = new AbortController();
    const scope: Scope = {
      isOpen: true,
      fail(error) {
        const reported = reportFault(component, log, error);
        reject(reported);
        faulted.abort(reported);
      },
    };
    const close = () => {
      scope.isOpen = false;
      // Async context tracking slows down every promise in the process, so it is enabled only while
      // a scope is open.
      if (--openScopes === 0) scopes.disable();
    };
    openScopes += 1;
    const result = scopes.run(scope, async () => await work(faulted.signal));
    result.then(resolve, reject);
    const aborted = new Promise((onAbort) => faulted.signal.addEventListener("abort", onAbort));
    const scheduleClose = () => void setTimeout(close, lingerMs).unref();
    Promise.race([result, aborted]).then(scheduleClose, scheduleClose);
  });
}

/** Logs an unexpected error with its stack, and returns the error for the client. */
export function reportFault(component: string, log: Log, error: unknown): ShoalError {
  log.error({ error }, `a request to the ${component} failed unexpectedly`);
  if (error instanceof ShoalError) return error;
  return failure("internal", `the ${component} failed unexpectedly: ${errorMessage(error)}`, error);
}

/**
 * Passes an uncaught error to its scope. Called by the process's global error handlers. Returns
 * false if the error belongs to no scope and must stop the daemon.
 */
export function containFault(error: unknown): boolean {
  const scope = scopes.getStore();
  if (!scope?.isOpen) return false;
  scope.fail(error);
  return true;
}

/** Returns `shared` with methods that run outside any scope. Faults in state that all requests share must stop the daemon. */
export function outsideFaultScopes<T extends object>(shared: T): T {
  return new Proxy(shared, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]) => {
        const call = () => Reflect.apply(member, target, args);
        return scopes.getStore() ? scopes.run(null, call) : call();
      };
    },
  });
}
