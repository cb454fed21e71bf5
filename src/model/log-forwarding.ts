/**
 * Parses the options of the log drivers that send lines to a receiver, with Docker's error
 * messages. The result is the `logForward` field of the core's create request.
 */
import { failure, type ShoalError } from "../lib/errors.ts";
import { goDurationNs } from "../lib/go-duration.ts";
import { type FeatureLevel, featureLevels } from "./feature-level.ts";
import { type LogOptionValues, parseBool, parseBytes } from "./log-option-values.ts";

export type LogReceiver =
  | { readonly kind: "udp" | "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "tls"; readonly host: string; readonly port: number; readonly tls: TlsFiles }
  | { readonly kind: "unix" | "unixgram"; readonly path: string }
  | { readonly kind: "local" };

interface TlsFiles {
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly skipVerify?: boolean;
}

type Fields = Readonly<Record<string, string>>;
type LogFormat =
  | {
      readonly kind: "syslog";
      readonly tag: string;
      readonly facility: number;
      readonly header: string;
    }
  | {
      readonly kind: "gelf";
      readonly fields: Fields;
      readonly compression: string;
      readonly compressionLevel: number;
    }
  | {
      readonly kind: "fluentd";
      readonly tag: string;
      readonly fields: Fields;
      readonly subSecondPrecision: boolean;
      readonly requestAck: boolean;
    };

export interface LogDelivery {
  readonly mode: "blocking" | "non-blocking";
  readonly maxBufferBytes: number;
}

export interface LogForward extends LogDelivery {
  readonly receiver: LogReceiver;
  readonly format: LogFormat;
  /** How often a line is sent again after a wait, before it is dropped. Null has no limit. */
  readonly retriesMax: number | null;
  readonly retryWaitMs: number;
  /** The wait grows by half with each retry, up to this value. */
  readonly retryWaitMsMax: number;
  readonly timeoutMs?: number;
  /** How long an acknowledgement may take, instead of `timeoutMs`. */
  readonly readTimeoutMs?: number;
  readonly reconnectIntervalMs?: number;
}

/** What the messages say about their container. */
export interface LogSource {
  readonly id: string;
  readonly name: string;
  readonly imageId: string;
  readonly imageRef: string;
  readonly command: string;
  readonly createdAt: string;
  readonly tag: string;
  /** The labels and variables that the options select. */
  readonly attributes: Fields;
}

interface ForwardingDriver {
  readonly options: readonly string[];
  /** The feature level that managers and nodes need to support the driver. */
  readonly level: FeatureLevel;
  /** Throws ShoalError("invalid") for an invalid option. */
  readonly parse: (
    options: LogOptionValues,
    delivery: LogDelivery,
    source: LogSource,
  ) => LogForward;
}

const prefixed = (prefix: string, names: string) =>
  names.split(" ").map((name) => `${prefix}-${name}`);

export const forwardingDrivers: ReadonlyMap<string, ForwardingDriver> = new Map([
  [
    "fluentd",
    {
      options: [
        ...["fluentd-async", "fluentd-async-connect", "fluentd-async-reconnect-interval"],
        ...prefixed("fluentd", "address buffer-limit max-retries request-ack retry-wait"),
        ...prefixed("fluentd", "read-timeout sub-second-precision write-timeout"),
      ],
      level: featureLevels.delivery,
      parse: parseFluentd,
    },
  ],
  [
    "gelf",
    {
      options: prefixed(
        "gelf",
        "address compression-level compression-type tcp-max-reconnect tcp-reconnect-delay",
      ),
      level: featureLevels.delivery,
      parse: parseGelf,
    },
  ],
  [
    "syslog",
    {
      options: prefixed(
        "syslog",
        "address facility format tls-ca-cert tls-cert tls-key tls-skip-verify",
      ),
      level: featureLevels.delivery,
      parse: parseSyslog,
    },
  ],
]);

const secondMs = 1_000;
const uint32Max = 2 ** 32 - 1;
/** The facility names by number. The numbers 12 to 15 have no name. */
const syslogFacilities = [
  ..."kern user mail daemon auth syslog lpr news uucp cron authpriv ftp 12 13 14 15".split(" "),
  ...Array.from({ length: 8 }, (_, index) => `local${index}`),
];

function parseSyslog(
  options: LogOptionValues,
  delivery: LogDelivery,
  { tag }: LogSource,
): LogForward {
  const receiver = parseSyslogAddress(options);
  const name = options["syslog-facility"] || "daemon";
  const facility = /^\+?\d+$/.test(name) ? Number(name) : syslogFacilities.indexOf(name);
  if (facility < 0 || facility >= syslogFacilities.length) throw invalid("invalid syslog facility");
  const header = options["syslog-format"] ?? "";
  if (!["", "rfc3164", "rfc5424", "rfc5424micro"].includes(header)) {
    throw invalid("Invalid syslog format");
  }
  return {
    ...delivery,
    receiver,
    format: { kind: "syslog", tag, facility, header: header || "unix" },
    retriesMax: delivery.mode === "blocking" ? 0 : null,
    retryWaitMs: secondMs,
    retryWaitMsMax: secondMs,
  };
}

function parseSyslogAddress(options: LogOptionValues): LogReceiver {
  const text = options["syslog-address"] ?? "";
  if (text === "") return { kind: "local" };
  const { scheme, host, port = 514, path } = parseAddress("syslog-address", text);
  if (scheme === "unix" || scheme === "unixgram") {
    if (path === "") throw invalid(`invalid syslog-address (${text}): path is empty`);
    return { kind: scheme, path };
  }
  if (scheme === "udp" || scheme === "tcp") return { kind: scheme, host, port };
  if (scheme !== "tcp+tls") throw invalid(`unsupported scheme: '${scheme}'`);
  const [caFile, certFile, keyFile] = ["ca-cert", "cert", "key"].map(
    (name) => options[`syslog-tls-${name}`],
  );
  if (Boolean(certFile) !== Boolean(keyFile)) {
    throw invalid("syslog-tls-cert and syslog-tls-key must be set together");
  }
  // Docker skips the verification for any value, including false.
  const skip = options["syslog-tls-skip-verify"];
  const tls = {
    ...(caFile && { caFile }),
    ...(certFile && keyFile && { certFile, keyFile }),
    skipVerify: skip !== undefined && !/^(0|f|false)$/i.test(skip),
  };
  return { kind: "tls", host, port, tls };
}

function parseGelf(options: LogOptionValues, delivery: LogDelivery, source: LogSource): LogForward {
  const text = options["gelf-address"] ?? "";
  if (text === "") throw invalid("gelf-address is a required parameter");
  const { scheme, host, port } = parseAddress("gelf-address", text);
  if (scheme !== "udp" && scheme !== "tcp") throw invalid("gelf: endpoint needs to be TCP or UDP");
  if (port === undefined) throw invalid("gelf: please provide gelf-address as proto://host:port");
  const readCompression = (key: string, pattern: RegExp): string | undefined => {
    const value = options[key];
    if (value === undefined) return undefined;
    if (scheme !== "udp") throw invalid("compression is only supported on UDP");
    if (pattern.test(value)) return value;
    throw invalid(`unknown value "${value}" for log opt "${key}" for gelf log driver`);
  };
  const readCount = (key: string): number | undefined => {
    const value = options[key];
    if (value === undefined) return undefined;
    if (scheme !== "tcp") throw invalid(`"${key}" is only valid for TCP`);
    if (!/^\+?\d+$/.test(value)) throw invalid(`"${key}" must be a positive integer`);
    return Math.min(Number(value), uint32Max);
  };
  const level = Number(readCompression("gelf-compression-level", /^(-1|\d)$/) ?? 1);
  const compression = readCompression("gelf-compression-type", /^(gzip|zlib|none)$/) ?? "gzip";
  const retriesDefault = scheme === "udp" ? 0 : delivery.mode === "blocking" ? 3 : null;
  const retryWaitMs = Math.max(100, (readCount("gelf-tcp-reconnect-delay") ?? 1) * secondMs);
  const attributes = Object.entries(source.attributes).map(([name, value]) => [
    name.startsWith("_") ? name : `_${name}`,
    value,
  ]);
  const fields = {
    _command: source.command,
    _container_id: source.id,
    _container_name: source.name,
    _created: source.createdAt,
    _image_id: source.imageId,
    _image_name: source.imageRef,
    _tag: source.tag,
    ...Object.fromEntries(attributes),
  };
  return {
    ...delivery,
    receiver: { kind: scheme, host, port },
    format: { kind: "gelf", fields, compression, compressionLevel: level === -1 ? 6 : level },
    retriesMax: readCount("gelf-tcp-max-reconnect") ?? retriesDefault,
    retryWaitMs,
    retryWaitMsMax: retryWaitMs,
  };
}

function parseFluentd(
  options: LogOptionValues,
  delivery: LogDelivery,
  source: LogSource,
): LogForward {
  const receiver = parseFluentdAddress(options["fluentd-address"] ?? "");
  const isEnabled = (name: string) => parseBool(options[`fluentd-${name}`] || "false");
  const limit = options["fluentd-buffer-limit"];
  const limitBytes = limit ? parseBytes(limit, 1024) : 0;
  const retries = options["fluentd-max-retries"] || "0";
  if (!/^\d+$/.test(retries)) {
    throw invalid(`strconv.ParseUint: parsing "${retries}": invalid syntax`);
  }
  const intervalKey = "fluentd-async-reconnect-interval";
  const reconnectIntervalMs = readDurationMs(options, intervalKey);
  if (
    reconnectIntervalMs > 10 * secondMs ||
    (reconnectIntervalMs > 0 && reconnectIntervalMs < 100)
  ) {
    throw invalid(
      `invalid value for ${intervalKey}: value ("${options[intervalKey]}") must be between 100ms and 10s`,
    );
  }
  const timeoutMs = readDurationMs(options, "fluentd-write-timeout");
  const readTimeoutMs = readDurationMs(options, "fluentd-read-timeout");
  const isAsync = isEnabled("async") || isEnabled("async-connect");
  // Docker's limit counts events, of which 1,048,576 are buffered by default. Here it counts bytes.
  const maxBufferBytes = Math.max(delivery.maxBufferBytes, limitBytes || 8 * 1024 * 1024);
  const fields = {
    container_id: source.id,
    container_name: `/${source.name}`,
    ...source.attributes,
  };
  return {
    ...(isAsync ? { mode: "non-blocking", maxBufferBytes } : delivery),
    receiver,
    format: {
      kind: "fluentd",
      tag: source.tag,
      fields,
      subSecondPrecision: isEnabled("sub-second-precision"),
      requestAck: isEnabled("request-ack"),
    },
    retriesMax: Number(retries) === 0 ? null : Math.min(Number(retries) - 1, uint32Max),
    retryWaitMs: readDurationMs(options, "fluentd-retry-wait") || secondMs,
    retryWaitMsMax: 10 * secondMs,
    ...(timeoutMs > 0 && { timeoutMs }),
    ...(readTimeoutMs > 0 && { readTimeoutMs }),
    ...(isAsync && reconnectIntervalMs > 0 && { reconnectIntervalMs }),
  };
}

function parseFluentdAddress(text: string): LogReceiver {
  const address = text.includes("://") ? text : `tcp://${text}`;
  const { scheme, host, port = 24_224, path } = parseAddress("fluentd-address", address);
  const refuse = (reason: string) => invalid(`invalid fluentd-address (${text}): ${reason}`);
  if (scheme === "unix") {
    if (/^\/*$/.test(path)) throw refuse("path is empty");
    return { kind: "unix", path };
  }
  if (scheme !== "tcp" && scheme !== "tls") throw refuse(`unsupported scheme: '${scheme}'`);
  if (path !== "") throw refuse("should not contain a path element");
  return scheme === "tcp" ? { kind: "tcp", host, port } : { kind: "tls", host, port, tls: {} };
}

/** Splits `scheme://host:port/path`. Text without `://` has an empty scheme. */
function parseAddress(option: string, text: string) {
  if (!text.includes("://")) return { scheme: "", host: "", port: undefined, path: "" };
  const match = /^([a-z0-9+.-]*):\/\/(?:\[([0-9a-f:.]+)\]|([\w.-]*))(?::(\d*))?(\/[^\0]*)?$/i.exec(
    text,
  );
  const port = match?.[4] ? Number(match[4]) : undefined;
  if (match === null || (port ?? 0) > 65_535) {
    throw invalid(`invalid ${option} (${text}): expected PROTOCOL://HOST:PORT`);
  }
  const [, scheme = "", ipv6, name, , path = ""] = match;
  return { scheme: scheme.toLowerCase(), host: ipv6 || name || "127.0.0.1", port, path };
}

/** Returns 0 if the option is not set. */
function readDurationMs(options: LogOptionValues, key: string): number {
  const ns = goDurationNs(options[key] || "0");
  if (ns !== null && ns >= 0) return Math.ceil(ns / 1e6);
  throw invalid(`invalid value for ${key}: "${options[key]}" must be a duration, such as 1s`);
}

function invalid(message: string): ShoalError {
  return failure("invalid", message);
}
