/** TypeScript lets any object into a string, where advice would read "[object Object]". */
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { type Node, SyntaxKind } from "typescript/ast";
import {
  isBinaryExpression,
  isCallExpression,
  isPropertyAccessExpression,
  isTaggedTemplateExpression,
  isTemplateExpression,
} from "typescript/ast/is";
import { API } from "typescript/sync";
import { expect, test } from "vitest";

/** Returns the expressions that are converted to a string by a template, by `+` or by `join`. */
function listConverted(node: Node, found: Node[] = []): Node[] {
  if (isTemplateExpression(node) && !isTaggedTemplateExpression(node.parent)) {
    found.push(...node.templateSpans.map(({ expression }) => expression));
  } else if (isBinaryExpression(node) && node.operatorToken.kind === SyntaxKind.PlusToken) {
    found.push(node.left, node.right);
  } else if (isCallExpression(node) && isPropertyAccessExpression(node.expression)) {
    if (node.expression.name.text === "join") found.push(node.expression.expression);
  }
  node.forEachChild((child) => void listConverted(child, found));
  return found;
}

/** Returns the files that import the type, and those that import one of them. */
function selectUsers(files: readonly string[]): readonly string[] {
  const imports = new Map(
    files.map((file) => {
      const paths = readFileSync(file, "utf8").matchAll(/from "(\.[^"]+)"/g);
      return [file, [...paths].map(([, path = ""]) => resolve(dirname(file), path))];
    }),
  );
  const isDirect = (file: string) => imports.get(file)?.includes(resolve("src/lib/advice.ts"));
  return files.filter((file) => isDirect(file) || imports.get(file)?.some(isDirect));
}

test("no advice is converted to a string implicitly", { timeout: 180_000 }, () => {
  const api = new API({ cwd: process.cwd() });
  try {
    const [project] = api
      .createSnapshot({ openProjects: [resolve("tsconfig.json")] })
      .getProjects();
    if (project === undefined) throw new Error("tsconfig.json was not loaded");
    const { program, checker } = project;
    const names = new Map<number, string>();
    const sources = program
      .getSourceFileNames()
      .filter((file) => file.startsWith(resolve("src")) && !file.endsWith(".test.ts"));
    const mistakes = selectUsers(sources).flatMap((file) => {
      const source = program.getSourceFile(file);
      const nodes = source === undefined ? [] : listConverted(source);
      return checker.getTypeAtLocation(nodes).flatMap((type, index) => {
        const name = type && (names.get(type.id) ?? checker.typeToString(type));
        if (!type || !name) return [];
        names.set(type.id, name);
        return /\b(Advice|Message)\b/.test(name) ? `${file}: ${nodes[index]?.getText()}` : [];
      });
    });
    expect([...names.values()]).toContain("string");
    expect(mistakes).toEqual([]);
  } finally {
    api.close();
  }
});
