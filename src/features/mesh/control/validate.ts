/** Checks what nodes report about the mesh, because the leader passes it on to all other nodes. */
import type { MeshPath, MeshReport } from "../../../wire/mesh.ts";
import { meshNodesMax } from "../model/addresses.ts";
import { isEndpoint, isList, isText, type Unchecked } from "../model/reported-status.ts";

export function isSeenList(value: unknown): boolean {
  return isList(
    value,
    meshNodesMax,
    (item) => Array.isArray(item) && isText(item[0]) && isEndpoint(item[1]),
  );
}

export function isMeshReport(value: unknown): value is MeshReport {
  const report = value as Unchecked<MeshReport>;
  const isPath = (item: unknown) => {
    const path = item as Unchecked<MeshPath>;
    const numbers = [path?.relay, path?.roundTripMs, path?.mtu, path?.sentBytes];
    return (
      isText(path?.nodeId) &&
      isText(path?.endpoint ?? "") &&
      numbers.every((number) => number === null || Number.isFinite(number))
    );
  };
  return isText(report?.problem ?? "") && isList(report?.paths, meshNodesMax, isPath);
}
