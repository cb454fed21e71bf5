/** Divides `security_opt` between the `Privileges` of a spec and the label `shoal.container`. */
import { resolve } from "node:path";
import { errorMessage } from "../../../../lib/errors.ts";
import { checkJsonLimits } from "../../../../lib/json-limits.ts";
import { omitEmpty } from "../../../../specs/service-values.ts";
import type { YamlNode } from "../../files/yaml-node.ts";

interface Files {
  readonly directory: string;
  readonly readText: (path: string) => string;
}

const flags = ["no-new-privileges", "writable-cgroups"];
const selinuxParts = ["User", "Role", "Type", "Level"];

/** Throws `invalid`. As in Docker, the last option of each kind applies. */
export function readSecurityOptions(
  service: YamlNode,
  files: Files,
): { readonly privileges: object; readonly options: readonly string[] } {
  const node = service.child("security_opt");
  const values = new Map(node.list().map(readOption));
  const [seccomp, appArmor] = [values.get("seccomp"), values.get("apparmor")];
  const privileges = omitEmpty({
    NoNewPrivileges: values.get("no-new-privileges") === "true",
    SELinuxContext: omitEmpty({
      Disable: values.has("label=disable"),
      ...Object.fromEntries(
        selinuxParts.map((part) => [part, values.get(`label=${part.toLowerCase()}`)]),
      ),
    }),
    AppArmor: appArmor === "unconfined" ? { Mode: "disabled" } : null,
    Seccomp: seccomp === undefined ? null : toSeccomp(seccomp, node, files),
  });
  const isInLabel: Readonly<Record<string, boolean>> = {
    apparmor: appArmor !== "unconfined",
    // The option overrides the daemon's setting of the same name.
    "no-new-privileges": values.get("no-new-privileges") === "false",
    // Only a privileged container lacks the built-in profile by default.
    seccomp: seccomp === "builtin" && service.child("privileged").boolean(),
    systempaths: true,
    "writable-cgroups": values.get("writable-cgroups") === "true",
  };
  const options = [...values].filter(([name]) => isInLabel[name]).map((entry) => entry.join("="));
  return { privileges, options: options.sort() };
}

/** Returns the option `z` or `Z` of the translated bind mounts, keyed by target. */
export function readRelabeledMounts(service: YamlNode): Readonly<Record<string, "z" | "Z">> {
  const entries = service
    .child("volumes")
    .list()
    .filter((mount) => typeof mount.value === "object")
    .map((mount) => [mount.child("target").text(), mount.child("bind").child("selinux").text()]);
  return Object.fromEntries(entries.filter(([, option]) => option !== ""));
}

/** Returns the kind of an option and its value. A flag has the value `true` or `false`. */
function readOption(item: YamlNode): readonly [string, string] {
  const text = item.text();
  const [name = "", value = flags.includes(name) ? "true" : ""] = text.split(
    text.includes("=") ? /=(.*)/s : /:(.*)/s,
  );
  if (flags.includes(name) && /^(1|t|true|0|f|false)$/i.test(value)) {
    return [name, String(/^[1t]/i.test(value))];
  }
  if (["apparmor", "seccomp"].includes(name) && value !== "") return [name, value];
  if (name === "systempaths" && value === "unconfined") return [name, value];
  if (name === "label" && /^(disable$|(user|role|type|level):.)/.test(value)) {
    const [part, label = ""] = value.split(/:(.*)/s);
    return [`label=${part}`, label];
  }
  throw item.invalid(
    `: ${JSON.stringify(text)} is not a security option; use no-new-privileges, apparmor=PROFILE, seccomp=FILE, seccomp=unconfined, label=disable, label=PART:VALUE, systempaths=unconfined or writable-cgroups`,
  );
}

function toSeccomp(value: string, node: YamlNode, { directory, readText }: Files): object | null {
  if (value === "builtin") return null;
  if (value === "unconfined") return { Mode: "unconfined" };
  try {
    const text = readText(resolve(directory, value));
    checkJsonLimits(text, "the profile");
    // Removes the white space between tokens. Parsing and formatting would round 64-bit numbers.
    JSON.parse(text);
    const profile = text.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");
    return { Mode: "custom", Profile: Buffer.from(profile).toString("base64") };
  } catch (error) {
    // The message of a syntax error quotes the file, which may be any file of the user.
    const reason = error instanceof SyntaxError ? "it is not valid JSON" : errorMessage(error);
    throw node.invalid(`: cannot read the seccomp profile ${value}: ${reason}`);
  }
}
