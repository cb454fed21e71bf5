/** Reads the `VOLUME` paths of an image, and what its history says about their content. */
import { posix } from "node:path";
import type { Image } from "../../model/image.ts";
import type { DeclaredVolume } from "../../model/image-volumes.ts";

/** Bounds the work for one image. A service with more volumes gets a warning. */
const pathsMax = 64;
const stepsMax = 1_000;
const pathLengthMax = 4_096;

const codePath = /^\/(app|code|src|srv|opt|etc|usr|var\/www)(\/|$)/;
const dataPath = /^\/var\/lib\/|\/(\w*data|state|db|storage|uploads|media|files)(\/|$)/;

export function listDeclaredVolumes(image: Pick<Image, "config" | "history">): DeclaredVolume[] {
  const { volumes, workingDir, entrypoint, command } = image.config;
  const destinations = volumes.length === 0 ? [] : listCopyDestinations(image.history);
  return volumes.slice(0, pathsMax).map((path) => {
    const root = posix.resolve("/", path);
    const isInside = (other: string) => other === root || other.startsWith(`${root}/`);
    if (!destinations.some(isInside)) return { path, content: "none" };
    const isRun = [workingDir, ...entrypoint, ...command].some(isInside);
    const isCode = (isRun || codePath.test(root)) && !dataPath.test(root);
    return { path, content: isCode ? "code" : "seed" };
  });
}

/** Understands the history that BuildKit writes, and that of the classic builder. */
function listCopyDestinations(history: Image["history"]): string[] {
  const destinations: string[] = [];
  let directory = "/";
  for (const { createdBy } of history.slice(-stepsMax)) {
    if (createdBy.length > pathLengthMax) continue;
    const step = createdBy.replace(/^.*?#\(nop\) /, "").replace(/ # buildkit$/, "");
    const [instruction, ...words] = step.trim().split(/\s+/);
    const last = posix.resolve(directory, (words.at(-1) ?? "").replace(/["[\]]/g, ""));
    if (instruction === "WORKDIR") directory = last;
    else if (instruction === "COPY" || instruction === "ADD") destinations.push(last);
  }
  return destinations;
}
