// Check of Node's version, in words that old releases of it understand, too.
module.exports = function (program) {
  if (parseInt(process.versions.node, 10) >= 26) return;
  console.error(program + ": Node.js 26 or newer is needed; " + process.execPath + " is " + process.version);
  process.exit(1);
};
