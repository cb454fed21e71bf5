/** Registry logins that the swarm stores, and that nodes request when they pull an image. */
import { failure } from "../lib/errors.ts";
import type { Stored } from "./stored.ts";

export type LoginSource =
  | { readonly kind: "password"; readonly username: string; readonly password: string }
  /** The node runs the credential helper `docker-credential-PROGRAM`. */
  | { readonly kind: "program"; readonly program: string };

export interface RegistryLoginSpec {
  /** The registry's host and port in lower case, as in an image name. Docker Hub is `docker.io`. */
  readonly host: string;
  /** The stack whose services use the login, or an empty string for the whole swarm. */
  readonly stack: string;
  readonly source: LoginSource;
}
export interface RegistryLogin extends Stored, RegistryLoginSpec {}

/** The maximum length of a user name or password. Tokens of cloud registries have a few thousand characters. */
const credentialLengthMax = 16_384;

/** Throws ShoalError("invalid") for the first validation error. No message contains the password. */
export function validateRegistryLogin({ stack, source }: RegistryLoginSpec): void {
  const invalid = (reason: string) => failure("invalid", `invalid registry login: ${reason}`);
  if (stack !== "" && !/^[a-zA-Z0-9][\w.-]{0,62}$/.test(stack)) {
    throw invalid(`${JSON.stringify(stack.slice(0, 100))} is not a valid stack name`);
  }
  if (source.kind === "program") {
    if (/^[a-zA-Z0-9][\w.-]{0,63}$/.test(source.program)) return;
    throw invalid(
      "the program must be the name of a credential helper without a path, such as ecr-login",
    );
  }
  const { username, password } = source;
  if (username === "" || password === "") throw invalid("a user name and a password are required");
  if (username.includes(":")) throw invalid("the user name must not contain a colon");
  if (Math.max(username.length, password.length) > credentialLengthMax) {
    throw invalid(`the user name or password is longer than ${credentialLengthMax} characters`);
  }
}

/** Returns "the swarm" or "stack NAME", for messages. */
export function describeLoginScope({ stack }: Pick<RegistryLoginSpec, "stack">): string {
  return stack === "" ? "the swarm" : `stack ${stack}`;
}
