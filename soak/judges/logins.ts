/** Judges whom logins admit. */
import { BrokenPromise } from "../promises.ts";
import type { Outcome } from "../site.ts";

/** A command that fails for another reason, such as a lost connection, proves no refusal. */
export function requireRefusal({ code, out, err }: Outcome, reason: RegExp, summary: string): void {
  if (code !== 0 && reason.test(err)) return;
  throw new BrokenPromise("logins", summary, `exit ${code}: ${out}${err}`);
}
