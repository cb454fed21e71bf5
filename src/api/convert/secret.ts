/** Converts secrets and configs to and from Docker's JSON. */
import { failure } from "../../lib/errors.ts";
import { checkFileTemplate } from "../../model/expand.ts";
import type { Secret, SecretSpec } from "../../model/secret.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";
import { writeMeta } from "./stored.ts";

/**
 * Reads the body of a create or update request. Throws ShoalError("invalid") for a malformed body
 * and ShoalError("not-implemented") for an unsupported option.
 */
export function readFileSpec(body: unknown, noun: "secret" | "config"): SecretSpec {
  const type = noun === "secret" ? "SecretSpec" : "ConfigSpec";
  const fields = GoJsonReader.root(body, `${noun} create`, type);
  fields.rejectIfSet("Driver", "secret drivers");
  const templating = fields.object("Templating");
  const template = templating?.text("Name") ?? "";
  templating?.rejectIfSet("Options", "options of the template driver");
  templating?.rejectUnknownFields();
  if (template !== "" && template !== "golang") {
    throw failure(
      "invalid",
      `${noun} create: unrecognized template type "${template}": only golang is supported`,
    );
  }
  const spec: SecretSpec = {
    name: fields.text("Name"),
    labels: fields.textMap("Labels"),
    data: normalizeBase64(fields.text("Data")),
    templating: template === "" ? null : "golang",
  };
  fields.rejectUnknownFields();
  if (spec.templating !== null) {
    checkFileTemplate(`${noun} ${spec.name}`, Buffer.from(spec.data, "base64").toString());
  }
  return spec;
}

/** Converts a config or secret to Docker's JSON. The data of a secret is always omitted. */
export function writeSecretOrConfig(row: Secret, noun: "secret" | "config"): object {
  const { name, labels, data, templating } = row.spec;
  return {
    ...writeMeta(row),
    Spec: {
      Name: name,
      Labels: labels,
      ...omitEmpty({
        Data: noun === "secret" ? null : data,
        Templating: templating && { Name: templating },
      }),
    },
  };
}

/** Validates base64 data and returns it in canonical form. */
function normalizeBase64(text: string): string {
  const base64Text = text.replaceAll(/[\r\n]/g, "");
  const invalidIndex = base64Text.search(/[^A-Za-z0-9+/]/);
  const end = invalidIndex < 0 ? base64Text.length : invalidIndex;
  if (base64Text.length % 4 !== 0 || !/^={0,2}$/.test(base64Text.slice(end, end + 3))) {
    throw failure("invalid", `invalid JSON: illegal base64 data at input byte ${end}`);
  }
  return Buffer.from(base64Text, "base64").toString("base64");
}
