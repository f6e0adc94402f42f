/** The service: a bank. Replace this file with your own schema, transactions and queries. */

import type { Version } from "./versions.ts";

export const bank: readonly Version[] = [
  {
    migration: [
      `CREATE TABLE accounts (
        name TEXT NOT NULL PRIMARY KEY,
        balance INTEGER NOT NULL CHECK (balance >= 0)
      ) STRICT`,
      `CREATE TABLE transfers (
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        source TEXT NOT NULL REFERENCES accounts,
        target TEXT NOT NULL REFERENCES accounts,
        amount INTEGER NOT NULL CHECK (amount > 0),
        memo TEXT,
        receipt TEXT DEFAULT (hex(randomblob(8))),
        at TEXT DEFAULT CURRENT_TIMESTAMP
      ) STRICT`,
    ],
    transactions: {
      open: ["INSERT INTO accounts (name, balance) VALUES (:name, :balance)"],
      transfer: [
        "UPDATE accounts SET balance = balance - :amount WHERE name = :source",
        "UPDATE accounts SET balance = balance + :amount WHERE name = :target",
        `INSERT INTO transfers (source, target, amount, memo) VALUES (:source, :target, :amount, :memo)
          RETURNING id, receipt, at`,
      ],
      // A delete needs disk space for the WAL, too. Without a limit, it could stop all members while space is low.
      forget: ["DELETE FROM transfers WHERE id IN (SELECT id FROM transfers WHERE id <= :upTo ORDER BY id LIMIT 1000)"],
    },
    queries: {
      account: "SELECT * FROM accounts WHERE name = :name",
      total: "SELECT sum(balance) AS total FROM accounts",
      transfers: "SELECT * FROM transfers WHERE id > :after ORDER BY id LIMIT 1000",
    },
  },
  {
    migration: [
      "ALTER TABLE accounts ADD COLUMN frozen INTEGER NOT NULL DEFAULT 0",
      `CREATE TRIGGER keep_frozen BEFORE UPDATE OF balance ON accounts WHEN old.frozen
        BEGIN SELECT RAISE(ABORT, 'the account is frozen'); END`,
    ],
    transactions: {
      freeze: ["UPDATE accounts SET frozen = :frozen WHERE name = :name RETURNING *"],
    },
  },
];
