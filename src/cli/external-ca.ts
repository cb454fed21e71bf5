/**
 * Parses `--external-ca protocol=cfssl,url=URL[,cacert=FILE][,OPTION=VALUE]` like the Docker CLI.
 */
import { readFile } from "node:fs/promises";
import { errorMessage, failure } from "../lib/errors.ts";

export interface ExternalCaJson {
  readonly Protocol: string;
  readonly URL: string;
  readonly Options?: Readonly<Record<string, string>>;
  readonly CACert: string;
}

/**
 * Parses the flag value and reads the `cacert` file. Without `cacert`, the certificate defaults to
 * `rootPem`. Throws ShoalError("invalid").
 */
export async function readExternalCa(text: string, rootPem: string): Promise<ExternalCaJson> {
  const options = new Map<string, string>();
  for (const field of text.split(",")) {
    const separatorIndex = field.indexOf("=");
    if (separatorIndex < 0) {
      throw failure("invalid", `invalid field '${field}' must be a key=value pair`);
    }
    options.set(
      field.slice(0, separatorIndex).trim().toLowerCase(),
      field.slice(separatorIndex + 1),
    );
  }
  const takeOption = (name: string): string => {
    const value = options.get(name) ?? "";
    options.delete(name);
    return value;
  };
  const [protocol, url, path] = [takeOption("protocol"), takeOption("url"), takeOption("cacert")];
  if (protocol === "") {
    throw failure("invalid", "the external-ca option needs a protocol= parameter");
  }
  if (protocol.toLowerCase() !== "cfssl") {
    throw failure("invalid", `unrecognized external CA protocol ${protocol}`);
  }
  if (url === "") throw failure("invalid", "the external-ca option needs a url= parameter");
  return {
    Protocol: "cfssl",
    URL: url,
    ...(options.size > 0 && { Options: Object.fromEntries(options) }),
    CACert: path === "" ? rootPem : await readPem(path, "CA cert for external CA"),
  };
}

export async function readPem(path: string, description: string): Promise<string> {
  try {
    return await readFile(path, "utf8");
  } catch (error) {
    throw failure("invalid", `unable to read ${description}: ${errorMessage(error)}`, error);
  }
}
