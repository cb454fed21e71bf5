/** The model of the Compose project that the theme `edits` works on, and the files that describe it. */
import { stringify } from "yaml";
import { images } from "../stack-file.ts";

export const editedStack = "mart";
export const secondStack = "mart-staging";
export const passwordSecret = "mart-users";
export const dataDirectory = "/var/lib/postgresql/data";
export const databasePassword = "soak";
export const databaseCommand: readonly string[] = ["postgres", "-c", "shared_buffers=8MB"];
export const hostOf = (stack: string): string => `${stack}.test`;

/** A backup tool mounts the database's volume, and a worker has no part in the data. */
export type Role = "database" | "web" | "worker" | "backup";

export interface Mount {
  /** The key of a volume, or a path in the project if it begins with `./`. */
  readonly source: string;
  readonly target: string;
  /** True for a file of the project, which is mounted read-only. */
  readonly isFile?: true;
}

export interface Service {
  readonly role: Role;
  readonly name: string;
  readonly release: number;
  readonly replicas: number;
  readonly order: "stop-first" | "start-first";
  readonly mounts: readonly Mount[];
  /** True if its tasks crash. */
  readonly isBroken?: boolean;
}

/** A project has at most one service of each role. */
export interface Project {
  readonly services: readonly Service[];
  /** The file with the route's password. */
  readonly secondFile: string;
  /** False if the operator forgets to name that file. */
  readonly usesSecondFile: boolean;
  readonly isRouteInSecondFile: boolean;
  /** True if the volumes have a `name`, which is the same in every stack. */
  readonly hasFixedNames: boolean;
  readonly hasHealthCheck: boolean;
  /** True if `web` has `depends_on`. */
  readonly awaitsDatabase: boolean;
}

export const findService = ({ services }: Project, role: Role): Service | undefined =>
  services.find((service) => service.role === role);

export const isInProject = ({ source }: Mount): boolean => source.startsWith("./");

/** Returns true if a service crashes, or runs twice on what may be the files of a database. */
export const hasMistake = ({ services }: Project): boolean =>
  services.some(
    ({ role, replicas, isBroken }) =>
      isBroken || (replicas > 1 && (role === "database" || role === "backup")),
  );

/** Returns the flags that select the project's files. */
export const fileFlags = ({ usesSecondFile, secondFile }: Project): readonly string[] =>
  usesSecondFile ? ["--file compose.yaml", `--file ${secondFile}`] : [];

/** Returns the content of each file of the project by its path. */
export function renderFiles(project: Project, stack: string): Readonly<Record<string, string>> {
  const route = { "shoal.http": `${hostOf(stack)}:80` };
  const mounts = project.services.flatMap((service) => service.mounts);
  const web = findService(project, "web");
  const labels = { ...(project.isRouteInSecondFile && route), "shoal.http.auth": passwordSecret };
  const services = project.services.map((service): Entry => {
    const hasRoute = service === web && !project.isRouteInSecondFile;
    return [service.name, describeService(project, service, hasRoute ? route : null)];
  });
  const keys = new Set(mounts.flatMap((mount) => (isInProject(mount) ? [] : mount.source)));
  const volumes = [...keys].map(
    (key): Entry => [key, project.hasFixedNames ? { name: `${editedStack}-${key}` } : {}],
  );
  const files = mounts.filter(({ isFile }) => isFile).map(({ source }) => source.slice(2));
  return {
    "compose.yaml": renderSection("services", services) + renderSection("volumes", volumes),
    [project.secondFile]: renderSection(
      "services",
      web ? [[web.name, { deploy: { labels } }]] : [],
    ),
    ...Object.fromEntries(files.map((path) => [path, `# ${path}\n`])),
  };
}

type Entry = readonly [string, object];

/** Each entry takes one line, so that the report of a broken promise stays short. */
function renderSection(name: string, entries: readonly Entry[]): string {
  const lines = entries.map(
    ([key, value]) => `  ${key}: ${stringify(value, { collectionStyle: "flow", lineWidth: 0 })}`,
  );
  return `${name}:${lines.length === 0 ? " {}" : ""}\n${lines.join("")}`;
}

function describeService(project: Project, service: Service, labels: object | null): object {
  const { role, release, replicas, order, mounts, isBroken } = service;
  const environment = { RELEASE: String(release), ...(isBroken && { FLAW: "crash" }) };
  const volumes = mounts.map(({ source, target, isFile }) =>
    [source, target, ...(isFile ? ["ro"] : [])].join(":"),
  );
  const common = {
    restart: "always",
    ...(volumes.length > 0 && { volumes }),
    deploy: { replicas, update_config: { order }, ...(labels && { labels }) },
  };
  if (role === "database") {
    return {
      image: images.postgres,
      command: [...databaseCommand, ...(isBroken ? ["--misspelled=1"] : [])],
      environment: { ...environment, POSTGRES_PASSWORD: databasePassword },
      // The swarm chooses the port, so that it never keeps two servers from existing together.
      ports: ["5432"],
      ...(project.hasHealthCheck && {
        healthcheck: { test: "pg_isready -h 127.0.0.1", interval: "2s", retries: 30 },
      }),
      ...common,
    };
  }
  if (role !== "web")
    return { image: images.server, command: ["/server", "idle"], environment, ...common };
  const database = findService(project, "database")?.name;
  const writes = mounts.flatMap(({ target, isFile }) => (isFile ? [] : `date >>${target}/log; `));
  return {
    image: images.server,
    command: ["sh", "-c", `${writes.join("")}exec /server web`],
    environment: { ...environment, ...(database && { DATABASE: database }) },
    ...(project.awaitsDatabase && database && { depends_on: [database] }),
    ...common,
  };
}
