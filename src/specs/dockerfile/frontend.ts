/** Decides which Dockerfile frontends the built-in builder can replace. */
import { failure } from "../../lib/errors.ts";

/** Docker's own frontend, from Docker Hub or from a mirror with any host and path prefix. */
const dockerfileFrontend = /(^|\/)docker\/dockerfile(-upstream)?([:@]|$)/;

/** Throws ShoalError("not-implemented") if `syntax`, the value of a `# syntax=` directive, names another frontend. */
export function requireBuiltInFrontend(syntax: string): void {
  const [image = ""] = syntax.split(/\s/);
  if (image === "" || dockerfileFrontend.test(image)) return;
  const message = `# syntax=${syntax} is not supported; docker/dockerfile is built in`;
  throw failure("not-implemented", message);
}
