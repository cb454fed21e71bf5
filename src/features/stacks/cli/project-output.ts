/** Prints what the settings of a Compose project have become. */
import { escapeLine } from "../../../cli/output/escape.ts";
import type { NoteJson } from "./input.ts";
import type { BuildJson } from "./project-images.ts";

export function describeBuild({ Service, Image, Status }: BuildJson): NoteJson {
  const digest = Image?.split("@sha256:")[1]?.slice(0, 12);
  const messages = {
    needed: "its image needs a build",
    built: `its image ${digest} was built`,
    unchanged: `its source is unchanged since the build of image ${digest}`,
  };
  return { Kind: "build", Service, Message: messages[Status] };
}

/** Returns the notes under the name of their service, followed by an empty line. */
export function formatNotes(notes: readonly NoteJson[]): string {
  const lines = [...new Set(notes.map(({ Service }) => Service))].flatMap((service) => [
    service === null ? "Project:" : `Service ${service}:`,
    ...notes.flatMap(({ Service, Message }) => (Service === service ? `    ${Message}` : [])),
  ]);
  return lines.length === 0 ? "" : `${lines.map(escapeLine).join("\n")}\n\n`;
}
