/** Compares two values and names the fields that differ. */

/** The fields whose keys are user data, which must not become part of a path. */
const mapFields = /^(labels|sysctls|options|driveroptions|driveropts)$/i;

/**
 * Returns the dotted paths of the fields that differ. A list counts as one field. An absent field
 * equals an empty one, because clients add and drop empty fields when they send a spec back.
 */
export function findChangedPaths(before: unknown, after: unknown, path = ""): string[] {
  if (before === after) return [];
  // The options of a DNS configuration are a list.
  const isList = Array.isArray(before) || Array.isArray(after);
  const isMap = !isList && mapFields.test(path.slice(path.lastIndexOf(".") + 1));
  if (isMap || (!isRecord(before) && !isRecord(after))) {
    return isSameValue(before, after, isMap) ? [] : [path];
  }
  if (![before, after].every((value) => isRecord(value) || isEmpty(value))) return [path];
  const [oldFields, newFields] = [toRecord(before), toRecord(after)];
  return [...new Set([...Object.keys(oldFields), ...Object.keys(newFields)])].flatMap((key) =>
    findChangedPaths(oldFields[key], newFields[key], path === "" ? key : `${path}.${key}`),
  );
}

function isSameValue(before: unknown, after: unknown, isMap: boolean): boolean {
  if (isMap) {
    const [oldMap, newMap] = [toRecord(before), toRecord(after)];
    const keys = Object.keys(oldMap);
    return (
      keys.length === Object.keys(newMap).length && keys.every((key) => oldMap[key] === newMap[key])
    );
  }
  if (before === after || (isEmpty(before) && isEmpty(after))) return true;
  if (!Array.isArray(before) || !Array.isArray(after)) return false;
  return (
    before.length === after.length &&
    before.every((item, index) => findChangedPaths(item, after[index]).length === 0)
  );
}

function isEmpty(value: unknown): boolean {
  return !value || (Array.isArray(value) && value.length === 0);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function toRecord(value: unknown): Readonly<Record<string, unknown>> {
  return isRecord(value) ? value : {};
}
