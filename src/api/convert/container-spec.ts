/** Converts the container spec of a task to and from Docker's JSON. */
import { failure } from "../../lib/errors.ts";
import { defaultStopGraceNs } from "../../model/defaults.ts";
import { contextLabels } from "../../model/selinux.ts";
import type { ContainerSpec, FileReference, HealthConfig } from "../../model/task.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { readMounts, writeMount } from "./mount.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";

/** Reads the `ContainerSpec` of a task. Registry credentials are sent separately in a header. */
export function readContainerSpec(task: GoJsonReader): ContainerSpec {
  const fields = task.object("ContainerSpec");
  if (fields === null) {
    throw failure("invalid", "rpc error: code = InvalidArgument desc = TaskSpec: missing runtime");
  }
  // Linux supports only the default isolation mode.
  const isolation = fields.textOrNull("Isolation") ?? "default";
  if (isolation !== "default") {
    throw fields.unsupported(`isolation ${isolation} is not supported on linux`);
  }
  const spec: ContainerSpec = {
    image: fields.text("Image"),
    labels: fields.textMap("Labels"),
    command: fields.strings("Command"),
    args: fields.strings("Args"),
    hostname: fields.textOrNull("Hostname"),
    env: fields.strings("Env"),
    dir: fields.textOrNull("Dir"),
    user: fields.textOrNull("User"),
    groups: fields.strings("Groups"),
    readOnly: fields.flag("ReadOnly"),
    stopSignal: fields.textOrNull("StopSignal"),
    stopGraceNs: fields.numberOrNull("StopGracePeriod"),
    hosts: fields.strings("Hosts"),
    dns: readDns(fields),
    capabilityAdd: fields.strings("CapabilityAdd"),
    capabilityDrop: fields.strings("CapabilityDrop"),
    sysctls: fields.textMap("Sysctls"),
    ulimits: readUlimits(fields),
    mounts: readMounts(fields),
    ...readPrivileges(fields),
    oomScoreAdj: fields.number("OomScoreAdj"),
    init: fields.flagOrNull("Init"),
    isolation,
    tty: fields.flag("TTY"),
    openStdin: fields.flag("OpenStdin"),
    health: readHealth(fields),
    secrets: fields.objects("Secrets", (reference) => readFileReference(reference, "Secret")),
    configs: fields.objects("Configs", (reference) => readFileReference(reference, "Config")),
    registryAuth: null,
  };
  fields.rejectUnknownFields();
  return spec;
}

/**
 * Converts a container spec to Docker's JSON. If `includeDefaults` is true, unset options are
 * filled with their default values.
 */
export function writeContainerSpec(spec: ContainerSpec, includeDefaults: boolean): object {
  return {
    ...omitEmpty({
      Image: spec.image,
      Labels: spec.labels,
      Command: spec.command,
      Args: spec.args,
      Hostname: spec.hostname,
      Env: spec.env,
      Dir: spec.dir,
      User: spec.user,
      Groups: spec.groups,
      Privileges: writePrivileges(spec),
      TTY: spec.tty,
      OpenStdin: spec.openStdin,
      StopSignal: spec.stopSignal,
      ReadOnly: spec.readOnly,
      Mounts: spec.mounts.map(writeMount),
      Hosts: spec.hosts,
      Secrets: spec.secrets.map((reference) => writeFileReference(reference, "Secret")),
      Configs: spec.configs.map((reference) => writeFileReference(reference, "Config")),
      Sysctls: spec.sysctls,
      CapabilityAdd: spec.capabilityAdd,
      CapabilityDrop: spec.capabilityDrop,
      Ulimits: spec.ulimits.map(({ name, soft, hard }) => ({ Name: name, Hard: hard, Soft: soft })),
      OomScoreAdj: spec.oomScoreAdj,
    }),
    ...omitNull({
      Init: spec.init,
      StopGracePeriod: spec.stopGraceNs ?? (includeDefaults ? defaultStopGraceNs : null),
      DNSConfig: writeDns(spec.dns, includeDefaults),
      Healthcheck: spec.health && writeHealth(spec.health),
      Isolation: "default",
    }),
  };
}

export function readUlimits(fields: GoJsonReader): ContainerSpec["ulimits"] {
  return fields.objects("Ulimits", (limit) => {
    const result = {
      name: limit.text("Name"),
      soft: limit.number("Soft"),
      hard: limit.number("Hard"),
    };
    limit.rejectUnknownFields();
    return result;
  });
}

/** Reads `Healthcheck`. Returns null if it is unset. */
export function readHealth(fields: GoJsonReader): HealthConfig | null {
  const health = fields.object("Healthcheck");
  if (health === null) return null;
  const result: HealthConfig = {
    test: health.strings("Test"),
    intervalNs: health.number("Interval"),
    timeoutNs: health.number("Timeout"),
    startPeriodNs: health.number("StartPeriod"),
    startIntervalNs: health.number("StartInterval"),
    retries: health.number("Retries"),
  };
  health.rejectUnknownFields();
  return result;
}

/** Converts a health check to Docker's JSON. */
export function writeHealth(health: HealthConfig): object {
  return omitEmpty({
    Test: health.test,
    Interval: health.intervalNs,
    Timeout: health.timeoutNs,
    StartPeriod: health.startPeriodNs,
    StartInterval: health.startIntervalNs,
    Retries: health.retries,
  });
}

function readFileReference(reference: GoJsonReader, kind: "Secret" | "Config"): FileReference {
  // The value is an empty object, which `rejectIfSet` would treat as unset.
  if (reference.has("Runtime")) {
    throw reference.unsupported("configs for credential specs are not supported yet (Runtime)");
  }
  const file = reference.object("File");
  const name = reference.text(`${kind}Name`);
  if (file === null) {
    const noun = kind.toLowerCase();
    throw failure(
      "invalid",
      `rpc error: code = InvalidArgument desc = malformed ${noun} reference: no target provided for ${noun} ${name}`,
    );
  }
  const result: FileReference = {
    id: reference.text(`${kind}ID`),
    name,
    file: {
      name: file.text("Name"),
      uid: file.text("UID") || "0",
      gid: file.text("GID") || "0",
      mode: file.number("Mode", "uint64"),
    },
  };
  file.rejectUnknownFields();
  reference.rejectUnknownFields();
  return result;
}

function writeFileReference({ id, name, file }: FileReference, kind: "Secret" | "Config"): object {
  return {
    File: { Name: file.name, UID: file.uid, GID: file.gid, Mode: file.mode },
    [`${kind}ID`]: id,
    [`${kind}Name`]: name,
  };
}

function readDns(fields: GoJsonReader): ContainerSpec["dns"] {
  const dns = fields.object("DNSConfig");
  if (dns === null) return null;
  const result = {
    nameservers: dns.strings("Nameservers"),
    search: dns.strings("Search"),
    options: dns.strings("Options"),
  };
  dns.rejectUnknownFields();
  return result;
}

function writeDns(dns: ContainerSpec["dns"], includeDefaults: boolean): object | null {
  if (dns === null) return includeDefaults ? {} : null;
  return omitEmpty({ Nameservers: dns.nameservers, Search: dns.search, Options: dns.options });
}

function readPrivileges(
  fields: GoJsonReader,
): Pick<
  ContainerSpec,
  "noNewPrivileges" | "seccomp" | "selinuxDisabled" | "selinuxContext" | "appArmorDisabled"
> {
  const privileges = fields.object("Privileges");
  if (privileges === null) return { noNewPrivileges: false, seccomp: null };
  privileges.rejectIfSet("CredentialSpec", "credential specs");
  const selinux = privileges.object("SELinuxContext");
  const selinuxContext = {
    user: selinux?.text("User") ?? "",
    role: selinux?.text("Role") ?? "",
    type: selinux?.text("Type") ?? "",
    level: selinux?.text("Level") ?? "",
  };
  const appArmor = privileges.object("AppArmor");
  const appArmorMode = appArmor?.text("Mode") ?? "";
  if (!["", "default", "disabled"].includes(appArmorMode)) {
    throw privileges.unsupported(`AppArmor mode ${appArmorMode} is not supported`);
  }
  appArmor?.rejectUnknownFields();
  const seccomp = privileges.object("Seccomp");
  const result = {
    noNewPrivileges: privileges.flag("NoNewPrivileges"),
    seccomp: seccomp === null ? null : readSeccomp(seccomp),
    ...(selinux?.flag("Disable") && { selinuxDisabled: true as const }),
    ...(contextLabels(selinuxContext).length > 0 && { selinuxContext }),
    ...(appArmorMode === "disabled" && { appArmorDisabled: true as const }),
  };
  selinux?.rejectUnknownFields();
  privileges.rejectUnknownFields();
  return result;
}

function readSeccomp(seccomp: GoJsonReader): ContainerSpec["seccomp"] {
  const mode = seccomp.text("Mode");
  // Go encodes byte slices as base64.
  const profile = Buffer.from(seccomp.text("Profile"), "base64").toString("utf8");
  seccomp.rejectUnknownFields();
  if (profile !== "" && mode !== "custom") {
    throw failure("invalid", `Seccomp.Profile requires the mode "custom", not "${mode}"`);
  }
  switch (mode) {
    case "":
    case "default":
      return null;
    case "unconfined":
      return "unconfined";
    case "custom":
      return { profile };
    default:
      throw failure("invalid", `invalid seccomp mode "${mode}"`);
  }
}

function writePrivileges({
  noNewPrivileges,
  seccomp,
  selinuxDisabled,
  selinuxContext: context,
  appArmorDisabled,
}: ContainerSpec): object {
  return omitEmpty({
    NoNewPrivileges: noNewPrivileges,
    SELinuxContext: omitEmpty({
      Disable: selinuxDisabled,
      User: context?.user,
      Role: context?.role,
      Type: context?.type,
      Level: context?.level,
    }),
    AppArmor: appArmorDisabled ? { Mode: "disabled" } : null,
    Seccomp:
      seccomp === null
        ? null
        : seccomp === "unconfined"
          ? { Mode: "unconfined" }
          : { Mode: "custom", Profile: Buffer.from(seccomp.profile).toString("base64") },
  });
}
