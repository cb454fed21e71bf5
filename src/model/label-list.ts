/** The files that declare `shoal.*` labels. Every value that they export is a label. */
export * from "../features/access/model/labels.ts";
export * from "../features/alerts/model/labels.ts";
export * from "../features/builds/model/labels.ts";
export * from "../features/distance/model/labels.ts";
export * from "../features/followed-tags/model/labels.ts";
export * from "../features/http/model/labels.ts";
export * from "../features/logs/model/labels.ts";
export * from "../features/maintenance/model/labels.ts";
export * from "../features/mesh/model/labels.ts";
export * from "../features/policy/model/labels.ts";
export * from "../features/scaling/model/labels.ts";
export * from "../features/sleep/model/labels.ts";
export * from "../features/volumes/model/labels.ts";
export * from "./labels/containers.ts";
export * from "./labels/jobs.ts";
export * from "./labels/placement.ts";
export * from "./labels/updates.ts";
