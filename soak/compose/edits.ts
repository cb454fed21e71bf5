/** Generates a project, and the edits that people make to one. No edit knows what it will cause. */
import type { SimRandom } from "../../sim/random.ts";
import {
  dataDirectory,
  findService,
  isInProject,
  type Mount,
  type Project,
  type Role,
  type Service,
} from "./project.ts";

export interface Edited {
  readonly project: Project;
  readonly description: string;
  /** True if the edit takes nothing away, so that `--fail-on-loss` must accept it. */
  readonly isHarmless?: boolean;
}

/** Returns null if the project has nothing to which the edit applies. */
type Edit = (project: Project, random: SimRandom) => Edited | null;

/** The lists are short, so that earlier names return. No volume has the name of a service. */
const serviceNames: Readonly<Record<Role, readonly string[]>> = {
  database: ["db", "postgres", "pg"],
  web: ["web", "app", "site"],
  worker: ["worker", "queue"],
  backup: ["backup", "dump"],
};
const databaseSources = ["data", "pgdata", "store", "./data", "./pgdata"];
const uploadSources = ["media", "assets", "./uploads", "./media"];
const fileSources = ["./app.conf", "./conf/app.conf", "./local.conf"];
const databaseTargets = [dataDirectory, "/var/lib/postgresql", "/data"];
const uploadTargets = ["/uploads", "/srv/media"];
const fileTargets = ["/etc/app.conf", "/app.conf"];
const secondFiles = ["compose.prod.yaml", "production.yaml"];

const pickOther = <T>(random: SimRandom, items: readonly T[], current: T): T =>
  random.pick(items.filter((item) => item !== current));

/** Most edits concern the database, because it has the most to lose. */
function pickService(project: Project, random: SimRandom): Service {
  const database = findService(project, "database");
  return database !== undefined && random.chance(400) ? database : random.pick(project.services);
}

function change(project: Project, service: Service, fields: Partial<Service>): Project {
  const services = project.services.map((one) => (one === service ? { ...one, ...fields } : one));
  return { ...project, services };
}

function drawMount(project: Project, role: Role, random: SimRandom): Mount | undefined {
  if (role === "database") return { source: random.pick(databaseSources), target: dataDirectory };
  if (role === "web")
    return { source: random.pick(uploadSources), target: random.pick(uploadTargets) };
  const data = findService(project, "database")?.mounts.find(({ isFile }) => !isFile);
  return role === "backup" && data ? { source: data.source, target: "/backup" } : undefined;
}

function withService(project: Project, role: Role, random: SimRandom): Project {
  const mount = drawMount(project, role, random);
  const service: Service = {
    role,
    name: random.pick(serviceNames[role]),
    release: 1,
    replicas: 1,
    order: random.chance(200) ? "start-first" : "stop-first",
    mounts: mount === undefined || (role === "web" && random.chance(400)) ? [] : [mount],
  };
  return { ...project, services: [...project.services, service] };
}

export function drawProject(random: SimRandom): Project {
  const empty: Project = {
    services: [],
    secondFile: random.pick(secondFiles),
    usesSecondFile: true,
    isRouteInSecondFile: random.chance(200),
    hasFixedNames: random.chance(350),
    hasHealthCheck: random.chance(500),
    awaitsDatabase: random.chance(500),
  };
  const roles: Role[] = ["database", "web", ...(random.chance(250) ? ["backup" as const] : [])];
  return roles.reduce((project, role) => withService(project, role, random), empty);
}

const renameService: Edit = (project, random) => {
  const service = pickService(project, random);
  const name = pickOther(random, serviceNames[service.role], service.name);
  return {
    project: change(project, service, { name }),
    description: `renames the service ${service.name} to ${name}`,
  };
};

const addService: Edit = (project, random) => {
  const roles = (["database", "worker", "backup"] as const).filter(
    (role) => findService(project, role) === undefined,
  );
  if (roles.length === 0) return null;
  const next = withService(project, random.pick(roles), random);
  return { project: next, description: `adds the service ${next.services.at(-1)?.name}` };
};

const removeService: Edit = (project, random) => {
  const service = random.pick(project.services);
  if (service.role === "web") return null;
  return {
    project: { ...project, services: project.services.filter((one) => one !== service) },
    description: `removes the service ${service.name}`,
  };
};

const describeSource = (mount: Mount) =>
  `the ${mount.isFile ? "file" : isInProject(mount) ? "folder" : "volume"} ${mount.source}`;

/** Makes an edit of one mount of one service. */
const editMount =
  (edit: (project: Project, service: Service, mount: Mount, random: SimRandom) => Edited): Edit =>
  (project, random) => {
    const service = pickService(project, random);
    if (service.mounts.length === 0) return null;
    return edit(project, service, random.pick(service.mounts), random);
  };

/** It also turns a volume into a folder, and a folder into a volume. */
const renameSource = editMount((project, _service, mount, random) => {
  const sources = [databaseSources, uploadSources, fileSources].find((names) =>
    names.includes(mount.source),
  );
  const source = pickOther(random, sources ?? [], mount.source);
  const services = project.services.map((service) => ({
    ...service,
    mounts: service.mounts.map((one) => (one.source === mount.source ? { ...one, source } : one)),
  }));
  return {
    project: { ...project, services },
    description: `renames ${describeSource(mount)} to ${source}`,
  };
});

const moveMount = editMount((project, service, mount, random) => {
  const targets = service.role === "database" ? databaseTargets : uploadTargets;
  const target = pickOther(random, mount.isFile ? fileTargets : targets, mount.target);
  const mounts = service.mounts.map((one) => (one === mount ? { ...one, target } : one));
  return {
    project: change(project, service, { mounts }),
    description: `mounts ${describeSource(mount)} at ${target} in ${service.name}`,
  };
});

const removeMount = editMount((project, service, mount) => ({
  project: change(project, service, { mounts: service.mounts.filter((one) => one !== mount) }),
  description: `removes ${describeSource(mount)} from ${service.name}`,
}));

const addMount: Edit = (project, random) => {
  const service = pickService(project, random);
  const mount: Mount | undefined = random.chance(300)
    ? { source: random.pick(fileSources), target: random.pick(fileTargets), isFile: true }
    : drawMount(project, service.role, random);
  if (mount === undefined || service.mounts.some(({ isFile }) => isFile === mount.isFile))
    return null;
  return {
    project: change(project, service, { mounts: [...service.mounts, mount] }),
    description: `adds ${describeSource(mount)} to ${service.name}`,
  };
};

const changeOrder: Edit = (project, random) => {
  const service = pickService(project, random);
  const order = service.order === "start-first" ? "stop-first" : "start-first";
  return {
    project: change(project, service, { order }),
    description: `gives ${service.name} the order ${order}`,
    isHarmless: true,
  };
};

const changeReplicas: Edit = (project, random) => {
  const service = random.pick(project.services);
  const replicas = service.replicas === 1 ? 2 : 1;
  return {
    project: change(project, service, { replicas }),
    description: `sets the replicas of ${service.name} to ${replicas}`,
    isHarmless: true,
  };
};

const changeVariable: Edit = (project, random) => {
  const service = pickService(project, random);
  return {
    project: change(project, service, { release: service.release + 1 }),
    description: `changes a variable of ${service.name}`,
    isHarmless: true,
  };
};

const breakService: Edit = (project, random) => {
  const service = pickService(project, random);
  return {
    project: change(project, service, { release: service.release + 1, isBroken: true }),
    description: `makes a mistake with which ${service.name} crashes`,
  };
};

const toggleSecondFile: Edit = (project) => ({
  project: { ...project, usesSecondFile: !project.usesSecondFile },
  description: `${project.usesSecondFile ? "forgets" : "remembers"} ${project.secondFile}`,
});

const renameSecondFile: Edit = (project, random) => {
  const secondFile = pickOther(random, secondFiles, project.secondFile);
  return {
    project: { ...project, secondFile },
    description: `renames ${project.secondFile} to ${secondFile}`,
  };
};

const toggleFixedNames: Edit = (project) => ({
  project: { ...project, hasFixedNames: !project.hasFixedNames },
  description: `${project.hasFixedNames ? "removes" : "adds"} the key name of the volumes`,
});

const weightedEdits: readonly (readonly [Edit, number])[] = [
  [renameService, 6],
  [addService, 3],
  [removeService, 2],
  [renameSource, 3],
  [moveMount, 2],
  [addMount, 4],
  [removeMount, 1],
  [changeOrder, 2],
  [changeReplicas, 2],
  [changeVariable, 3],
  [breakService, 2],
  [toggleSecondFile, 3],
  [renameSecondFile, 1],
  [toggleFixedNames, 1],
];
const edits = weightedEdits.flatMap(([edit, weight]) => Array<Edit>(weight).fill(edit));

/** Makes `count` edits, one after the other. */
export function editProject(project: Project, random: SimRandom, count: number): Edited {
  const made: Edited[] = [];
  while (made.length < count) {
    const edited = random.pick(edits)(made.at(-1)?.project ?? project, random);
    if (edited !== null) made.push(edited);
  }
  return {
    project: made.at(-1)?.project ?? project,
    description: made.map(({ description }) => description).join(", and "),
    isHarmless: made.every(({ isHarmless }) => isHarmless),
  };
}
