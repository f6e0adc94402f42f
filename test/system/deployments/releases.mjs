/**
 * Deploys, withdraws and rolls back edits of `bank.mjs` under load: `npm run tool -- releases [PATTERN FOR TITLES]`. Each drill gets a new
 * cluster of three instances, and no order may fail in it. See `platform.mjs`.
 */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as pause } from "node:timers/promises";
import * as platform from "./platform.mjs";

const { allReady, orders, quorate, running, stop, until } = platform;
const DUPLICATE = /RAFT_INVALID_COMMAND.* by(Address|Tenant)/;

const optionsOf = (EDITS) => ({ environment: { EDITS } });
const release = (...args) => quorate("release", ...args, "--endpoints", platform.NAME);
const valueOf = async (key) => (await platform.db.get(key)).value;
const oldest = () => [...running][0];
const numbers = (count, first = 0) => Array.from({ length: count }, (_, at) => `${first + at}`);
const untilActive = (edits) =>
  until(`"${edits}" runs the commands`, async () => (await call(oldest(), "edits")) === edits);

/** Lets an instance call a command or a query. */
async function call(instance, method, ...args) {
  const type = randomUUID();
  instance.child.send({ type, method, args });
  const { value, error } = await instance.next(type);
  if (error !== undefined) throw new Error(error);
  return value;
}

async function add(edits, count = 1) {
  const instances = platform.startMany(count, optionsOf(edits));
  await allReady(instances);
  return instances;
}

/** Replaces one instance after the other. */
async function deploy(edits, instances = [...running]) {
  for (const each of instances) await add(edits).then(() => stop([each]));
}

async function held(edits, reason) {
  const instance = platform.start(optionsOf(edits));
  await Promise.race([
    until(`it is held for ${reason}`, async () =>
      (await platform.db.listReleases()).some((each) =>
        each.instances.some(({ findings }) => reason.test(findings.join())),
      ),
    ),
    instance.ready.then(() => assert.fail("it has said ready")),
  ]);
  assert.match(await release(), reason);
  return instance;
}

const openTwin = () => call(oldest(), "open", "twin", "twin", "1").then(() => true);

const put = (n) => ({
  type: "put",
  key: `bank/accounts/${n}`,
  value: { email: n, tenant: n, cents: 0 },
});

async function fill(count) {
  for (let first = 0; first < count; first += 500)
    await platform.db.transaction({ then: numbers(500, first).map(put) });
}

/** Deploys an edit of 30,000 rows, and tries all the time to add a duplicate. */
async function deployAgainstDuplicates(edits, refusal) {
  await fill(30_000);
  const over = new AbortController();
  let refused = 0;
  const attack = async () => {
    for (; !over.signal.aborted; refused += 1) {
      const n = `${(refused * 7919) % 30_000}`;
      await assert.rejects(
        call(
          [...running].findLast(({ isReady }) => isReady),
          "open",
          "twin",
          n,
          n,
        ),
        refusal,
      );
      await pause(50);
    }
  };
  await Promise.all([
    attack(),
    deploy(edits)
      .then(() => platform.db.waitForRelease())
      .then(() => over.abort()),
  ]);
  assert.equal(await valueOf("bank/accounts/twin"), undefined);
  return `${refused} duplicates were refused`;
}

/** Calls the new command, checks that all instances obey it, and says how long it took. */
async function freeze(instance) {
  const startedAt = performance.now();
  await call(instance, "freeze", "1");
  const ms = Math.round(performance.now() - startedAt);
  for (const each of running) assert.equal(await call(each, "book", "1", -1), false);
  return `the first call of the new command took ${ms} ms`;
}

/** Runs jobs whose step has a side effect, and ends with the new command. */
async function closeAccounts() {
  const queue = platform.db.queue("closing");
  for (const id of numbers(10)) await queue.enqueue(id, { id });
  for (const id of numbers(10)) {
    await queue.result(id, { timeoutMs: 60_000 });
    assert.deepEqual(
      [await valueOf(`parcels/${id}`), (await valueOf(`bank/accounts/${id}`)).isFrozen],
      [1, true],
    );
  }
}

const DRILLS = {
  async "old code keeps a new optional field"() {
    await deploy("note");
    await call(oldest(), "change", "1", { note: "kept" });
    await deploy("");
    await call(oldest(), "book", "1", 5);
    assert.deepEqual(await valueOf("bank/accounts/1"), {
      email: "1",
      tenant: "1",
      cents: 5,
      note: "kept",
    });
  },

  async "a new default holds for old rows"() {
    await deploy("currency");
    for (const each of running) assert.equal((await call(each, "get", "1")).currency, "EUR");
  },

  async "a step that becomes a child charges no card again"() {
    const [queue, ids] = [platform.db.queue("purchase"), numbers(20)];
    for (const id of ids) await queue.enqueue(id, { id });
    await until("all wait", async () => (await queue.status()).delayed === ids.length);
    await deploy("child");
    for (const id of ids) await queue.send(id, "delivered", null);
    await until("all are parked", async () => (await queue.status()).parked === ids.length);
    await add("child ran");
    for (const id of ids) {
      await queue.result(id, { timeoutMs: 60_000 });
      assert.equal(await valueOf(`cards/${id}`), 1);
    }
  },

  async "a unique index is widened without a gap"() {
    const result = await deployAgainstDuplicates("wide", DUPLICATE);
    await until("another tenant can have the address", () =>
      call(oldest(), "open", "twin", "1", "other").then(() => true),
    );
    return result;
  },

  async "a new unique index is held until an old duplicate is gone"() {
    await call(oldest(), "open", "twin", "twin", "1");
    const canary = await held("oneTenant", /same tenant/);
    await platform.db.delete("bank/accounts/twin");
    await canary.ready;
    await assert.rejects(call(oldest(), "open", "twin", "twin", "1"), DUPLICATE);
  },

  async "the index of a withdrawn canary stops refusing writes"() {
    const canaries = await add("oneTenant");
    await assert.rejects(openTwin(), DUPLICATE);
    await stop(canaries);
    return `after ${await until("the write is accepted", openTwin)} s`;
  },

  async "a unique field is renamed in all rows, and the rollback is held"() {
    // New values of the index wait for the pass, which can outlast the time limit of a call.
    const result = await deployAgainstDuplicates("mail", /byAddress|RAFT_TIMEOUT/);
    for await (const { key, value } of platform.db.scan({ prefix: "bank/accounts/" }))
      if (/\/\d+$/.test(key))
        assert.deepEqual([value.mail, value.email], [value.tenant, undefined]);
    await stop([await held("", /lacks the migration "mail"/)]);
    return result;
  },

  async "a canary's worker calls a new command, and ships once"() {
    await add("freeze");
    await closeAccounts();
  },

  async "old instances obey the new command of a canary"() {
    const [canary] = await add("freeze");
    const result = await freeze(canary);
    await stop([canary]);
    assert.equal(await call(oldest(), "edits"), "");
    return result;
  },

  async "a renamed table is held without storedAs"() {
    await stop([await held("renamed", /storedAs\("accounts"\)/)]);
    await deploy("renamed storedAs");
    assert.equal((await call(oldest(), "get", "1")).email, "1");
  },

  async "a raised version is rolled back"() {
    for (const edits of ["version", ""]) {
      await deploy(edits, [...running].slice(0, 2));
      await untilActive(edits);
      await deploy(edits, [oldest()]);
    }
  },

  async "blue-green runs a new command at once, and a migration after promote"() {
    const [blue, green] = [[...running], await add("freeze", 3)];
    const result = await freeze(green[0]);
    await stop(blue);
    await add("freeze mail", 3);
    assert.deepEqual(await platform.db.listMigrations(), []);
    await release("promote");
    assert.equal(await call(oldest(), "edits"), "freeze mail");
    await stop(green);
    return result;
  },

  async "ten instances get a new command"() {
    await add("", 7);
    const [old, [canary]] = [[...running], await add("freeze")];
    const result = await freeze(canary);
    await stop([old.pop()]);
    await deploy("freeze", old);
    await freeze(oldest());
    return result;
  },

  async "a canary that has crashed twice cannot take over again"() {
    let [canary] = await add("freeze");
    const pauses = [];
    while (pauses.length < 2) {
      await freeze(canary);
      await platform.kill([canary], { keepsDisk: true });
      pauses.push(await untilActive(""));
      canary = platform.start({ ...canary, ...optionsOf("freeze") });
      await canary.ready;
    }
    await assert.rejects(freeze(canary), /RAFT_VERSION_MISMATCH/);
    return `commands waited for ${pauses.join(" and ")} s`;
  },

  async "web and workers are deployed and rolled back separately"() {
    const [workers, web] = [[...running], await add("web", 3)];
    await deploy("freeze", workers);
    await closeAccounts();
    await deploy("web freeze", web);
    await deploy("", [...running].slice(0, 3));
    await freeze(oldest());
  },
};

for (const [title, drill] of Object.entries(DRILLS)) {
  if (!new RegExp(process.argv[2] ?? "").test(title)) continue;
  await platform.bootstrap(3, optionsOf(""));
  await platform.reconnect();
  await fill(500);
  const result = await drill();
  await platform.audit();
  console.log(
    `${title}: ${result ?? "passed"} (${orders.acknowledged.length} orders, the slowest in ${Math.round(orders.slowestMs)} ms)`,
  );
  await platform.kill(running);
  Object.assign(orders, { acknowledged: [], slowestMs: 0 });
}
process.exit(0);
