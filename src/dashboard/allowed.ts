/** The part of the Engine API that the page uses. A session opens nothing else: no container, image or volume of the node. */

const name = "[^/?]+";
const readable = [
  `/services/${name}`,
  `/services/${name}/logs`,
  `/shoal/v1/services/${name}/explain`,
  "/tasks",
  `/tasks/${name}/logs`,
  "/events",
];
const changing: Readonly<Record<string, readonly string[]>> = {
  POST: [
    ...["/networks/create", "/secrets/create", "/configs/create"],
    "/services/create",
    `/services/${name}/update`,
    `/nodes/${name}/update`,
  ],
  DELETE: [`/services/${name}`],
};
const only = (paths: readonly string[]) => new RegExp(`^(?:${paths.join("|")})$`);
const patterns = new Map([
  ["GET", only([...readable, `/nodes/${name}`])],
  ...Object.entries(changing).map(([method, paths]) => [method, only(paths)] as const),
]);

/** Whether the page may send this request; `path` is without its query. */
export function isAllowed(method: string, path: string): boolean {
  return patterns.get(method)?.test(path) ?? false;
}
