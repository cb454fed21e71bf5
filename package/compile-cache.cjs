// Node.js keeps the compiled program for its next start, in a folder that only its user can write.
module.exports = function () {
  const { enableCompileCache } = require("node:module");
  const { CACHE_DIRECTORY, XDG_CACHE_HOME, HOME } = process.env;
  // The first is set by systemd, for CacheDirectory.
  const folder = CACHE_DIRECTORY || (XDG_CACHE_HOME && `${XDG_CACHE_HOME}/shoal`) || (HOME && `${HOME}/.cache/shoal`);
  if (folder) enableCompileCache(folder);
};
