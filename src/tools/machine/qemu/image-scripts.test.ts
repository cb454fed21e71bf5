import { expect, test } from "vitest";
import { minimalRecipe, needsDebianNode } from "./image-scripts.ts";

test.each([
  ["its own Node.js", "Depends: libc6 (>= 2.34), libstdc++6\nRecommends: iproute2", false],
  ["a Node.js that needs libnode", "Depends: libc6, libnode115 (>= 20.19)", true],
  ["no Node.js", "Recommends: nodejs (>= 20.19), iproute2", true],
])("selects the guest image for a package with %s", (_name, relations, hasNode) => {
  const command = minimalRecipe(needsDebianNode(relations)).command("root", "files");
  expect(command.find((word) => word.startsWith("--include="))?.includes("nodejs")).toBe(hasNode);
});
