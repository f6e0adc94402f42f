// Preload this file into a process to simulate a name server that does not respond: lookups of names that end in `.invalid`
// never finish. Each occupies a thread that cannot be cancelled, because it opens HANGING_FILE, a named pipe without a writer.

const dns = require("node:dns");
const { open } = require("node:fs");
const { syncBuiltinESMExports } = require("node:module");

const { lookup } = dns;
dns.lookup = (host, ...rest) => {
  if (!host.endsWith(".invalid")) return lookup(host, ...rest);
  process.stderr.write(`looks up ${host}\n`);
  open(process.env.HANGING_FILE, "r", () => undefined);
};
syncBuiltinESMExports();
