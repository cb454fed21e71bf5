/** Recognizes the folders that package managers and compilers fill while an image is built. */

const builtFolder =
  /\/(node_modules|bower_components|vendor|\.?venv|\.?bundle|deps|_?build|dist|target|bin|obj|__pycache__|\.(next|nuxt|angular|svelte-kit|cache|git))$/;

/** `path` is absolute and normalized. */
export function isBuiltFolder(path: string): boolean {
  return builtFolder.test(path);
}
