/** What the client learns while the swarm makes an image. */
export type BuildEvent =
  /** `images` are the names of all sources that get the result. An upload only copies files. */
  | { readonly kind: "begin"; readonly images: readonly string[]; readonly isUpload: boolean }
  | { readonly kind: "step"; readonly name: string }
  /** A step was found in the cache. */
  | { readonly kind: "cached" }
  | { readonly kind: "status"; readonly text: string }
  /** It need not end with a line. */
  | { readonly kind: "output"; readonly text: string }
  /** A notice from an earlier release, which does not say whether it is a status or a warning. */
  | { readonly kind: "notice"; readonly text: string }
  | { readonly kind: "end" };
