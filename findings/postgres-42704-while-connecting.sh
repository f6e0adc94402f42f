#!/bin/sh
# pg 8.23.1, PostgreSQL 15.18 from Debian: `pool.query("COMMIT PREPARED ...")` can reject with the code 42704 although the transaction
# exists and stays prepared. A coordinator that takes this code for "already finished" forgets its decision too early.
#
# Expected: for this statement, 42704 (undefined_object) means that no prepared transaction has the name.
# Reason: the server also refuses a connection with 42704 if it does not know one of its settings, here one that PostgreSQL 17 has added.
# `pool.query` connects first, and rejects with either error. `postgresParticipant` connects and queries in separate steps.
#
# Output:
#   unknown transaction: 42704 ERROR
#   unknown setting: 42704 FATAL
#   still prepared: 1
#
# Needs PostgreSQL 15 (`apt-get install postgresql-15`). Exits with 1 if the output is a different one.
set -eu
bin=/usr/lib/postgresql/15/bin
folder=$(mktemp -d /tmp/finding-XXXXXX)
server() { if [ "$(id -u)" -eq 0 ]; then runuser -u nobody -- "$@"; else "$@"; fi; }
trap 'server "$bin/pg_ctl" -D "$folder/data" -m immediate stop >/dev/null; rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-save --ignore-scripts pg@8.23.1
[ "$(id -u)" -ne 0 ] || chown nobody .
server "$bin/initdb" -D data -U postgres -A trust --no-sync --no-locale >/dev/null
server "$bin/pg_ctl" -D data -l log -o "-h '' -k $folder -c max_prepared_transactions=1" start >/dev/null

cat > main.mjs <<'END'
import { Pool } from "pg";

const config = { host: process.cwd(), user: "postgres", allowExitOnIdle: true };
const pool = new Pool(config);
const show = (name) => (error) => console.log(`${name}: ${error.code} ${error.severity}`);
await pool.query("BEGIN; PREPARE TRANSACTION 'a'");
await pool.query("COMMIT PREPARED 'b'").catch(show("unknown transaction"));
const newer = new Pool({ ...config, options: "-c transaction_timeout=5000" });
await newer.query("COMMIT PREPARED 'a'").catch(show("unknown setting"));
console.log(`still prepared: ${(await pool.query("SELECT FROM pg_prepared_xacts")).rowCount}`);
END

cat > expected <<'END'
unknown transaction: 42704 ERROR
unknown setting: 42704 FATAL
still prepared: 1
END
node main.mjs | tee seen
cmp -s expected seen || { echo "the behaviour has changed" >&2; exit 1; }
