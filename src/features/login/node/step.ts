/** One request of a browser, with everything that its handler needs. */
import type { Attempt, Attempts } from "./attempts.ts";
import type { Browser } from "./browser.ts";
import type { LoginContext } from "./context.ts";

export interface Step {
  readonly context: LoginContext;
  readonly attempts: Attempts;
  readonly attempt: Attempt;
  readonly browser: Browser;
  /** Where the person can start again after an error, once that is known. */
  retryUrl?: string;
  /** Where the person can sign in with another account, after the rules have refused this one. */
  otherAccountUrl?: string;
}
