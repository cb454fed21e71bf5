/** What the proxies have in common with the parts of Shoal that use them. */

/** Every proxy answers this path itself, for any host name and on both ports. */
export const healthPath = "/.well-known/shoal/health";
export const challengePathPrefix = "/.well-known/acme-challenge/";
/** The access log in the json-file format, relative to the data root. */
export const accessLogPath = "http/access.log";
export const accessLogBytesMax: number = 20 * 1024 * 1024;
export const accessLogFilesMax = 5;

/** One line of the proxy's standard output. A text that is unknown is empty or `-`. */
export interface AccessLogEntry {
  /** The service's name. */
  readonly service: string;
  /** The service's stack at that time. Earlier releases did not record it. */
  readonly stack?: string;
  readonly client: string;
  readonly method: string;
  readonly host: string;
  readonly uri: string;
  readonly protocol: string;
  /** It is -1 if the client left before the response. */
  readonly status: number;
  readonly bytes: number;
  readonly ms: number;
  /** `TASK_ID.PORT`, or a word if no task answered. */
  readonly task: string;
  /** HAProxy's termination state. `--` is a normal end. */
  readonly state: string;
}
