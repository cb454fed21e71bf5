/**
 * Derives a container ID from a task ID. As a result, the container is created only once even after
 * a crash, and every node can compute its ID.
 */
import { sha256 } from "../lib/sha256.ts";

/** Returns the container ID for a task, as 64 hex digits. */
export function taskContainerId(taskId: string): string {
  return sha256(`shoal task ${taskId}`);
}
