/** Lists the request fields that the Engine API's specification declares. */
import { parse } from "yaml";
import { swaggerText } from "../../src/api/testing/shared.ts";

interface Schema {
  readonly $ref?: string;
  readonly allOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly additionalProperties?: Schema | boolean;
}
interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly schema?: Schema;
}
interface Swagger {
  readonly paths: Record<string, Record<string, { operationId: string; parameters?: Parameter[] }>>;
  readonly definitions: Readonly<Record<string, Schema>>;
}

const areas = /^\/(containers|exec|services|networks|volumes|build)\b/;

/** Returns the paths of the fields of each operation that has any, by operation ID. */
export function declaredFields(): ReadonlyMap<string, readonly string[]> {
  const { paths, definitions } = parse(swaggerText()) as Swagger;
  const leaves = (schema: Schema, path: string): string[] => {
    const { $ref, allOf, properties, items, additionalProperties: values } = schema;
    if ($ref !== undefined) return leaves(definitions[$ref.split("/").at(-1) ?? ""] ?? {}, path);
    if (allOf !== undefined) return allOf.flatMap((part) => leaves(part, path));
    if (properties !== undefined) {
      return Object.entries(properties).flatMap(([name, inner]) =>
        leaves(inner, path === "" ? name : `${path}.${name}`),
      );
    }
    const inner = items ?? (typeof values === "object" ? values : undefined);
    const nested = inner === undefined ? [] : leaves(inner, path + (items ? "[]" : ".*"));
    // A list or map of plain values is one field.
    if (nested.some((one) => !/(\[\]|\*)$/.test(one))) return nested;
    return path === "" ? [] : [path];
  };
  const fieldsOf = ({ name, in: place, schema = {} }: Parameter): string[] => {
    if (place === "query") return [`?${name}`];
    if (place === "header") return [`header:${name}`];
    if (place !== "body") return [];
    const found = leaves(schema, "");
    return found.length > 0 ? found : ["body"];
  };
  return new Map(
    Object.entries(paths)
      .filter(([path]) => areas.test(path))
      .flatMap(([, methods]) => Object.values(methods))
      .map(
        ({ operationId, parameters = [] }) => [operationId, parameters.flatMap(fieldsOf)] as const,
      )
      .filter(([, fields]) => fields.length > 0),
  );
}
