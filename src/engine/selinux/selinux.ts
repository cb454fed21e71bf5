/** The host's SELinux policy, as the engine uses it when `selinux-enabled` is set. */
import type { SelinuxContext } from "../../model/selinux.ts";

export interface Selinux {
  /** The policy's contexts for the processes and the files of containers, without categories. */
  readonly process: SelinuxContext;
  readonly file: SelinuxContext;
  /** The label of files that all containers may use. */
  readonly sharedLabel: string;
  /** The data root and the exec root, with symlinks resolved. */
  readonly ownDirectories: readonly string[];
  /** Returns true if the policy defines the label. */
  isValid(label: string): Promise<boolean>;
  /** Returns false if the path's file system is read-only or stores no labels, as with NFS. */
  canRelabel(path: string): Promise<boolean>;
  readLabel(path: string): Promise<string>;
  /** Labels the paths recursively, each directory after its contents. It follows no symlinks. */
  relabel(paths: readonly string[], label: string): Promise<void>;
  /** Makes image layers readable for all containers, unless they already are. */
  labelLayers(directories: readonly string[]): Promise<void>;
}
