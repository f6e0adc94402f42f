/**
 * All commands of the key-value store, and their format. A client encodes a command once, and each member decodes it from the log.
 *
 * ```
 * put of a permanent text or bytes:  | kind | key length (16 bits) | key | value length (32 bits) | value |
 * all others:                        | kind | MessagePack array of the type and the fields |
 * ```
 *
 * The first is the most frequent command, and MessagePack would cost a member 8 % of its time. Numbers are big-endian, and text is UTF-8.
 *
 * A leader can put a stamp in front of a command: `| kind | origin (64-bit float) |`. See `machine/wall-time.ts`.
 *
 * Clients and members use the same rules. A client throws if a command is invalid and does not send it. If the log
 * contains an invalid command anyway, every member returns the result `invalid-command`.
 */

import { rejection } from "../../errors.ts";
import type { FullDiskAdvice } from "../../interfaces/state-machine.ts";
import { ByteReader, ByteWriter } from "../../codec/bytes.ts";
import { integer } from "../../util/check-options.ts";
import { decode, encode } from "../../codec/msgpack.ts";
import { pack, unpack } from "../../codec/rules.ts";
import { adviceIn, command, commandIn, declarationOf, resultOf } from "./declarations.ts";
import type { CommandIn, Declarations, ResultIn } from "./declarations.ts";
import { jobOperations } from "./job-operations.ts";
import { jobCommands, writesOf } from "./jobs.ts";
import { keyOperations } from "./keys.ts";
import { leaseCommands } from "./leases.ts";
import { lockCommands } from "./locks.ts";
import { machineCommands } from "./machine-calls.ts";
import type { Bare, OperationResult } from "./results.ts";
import { scheduleCommands } from "./schedules.ts";
import { transactionCommands } from "./transactions.ts";
import type { TransactionOperation } from "./transactions.ts";
import { isTextOrBytes, keyFrom, valueFrom } from "./values.ts";

/** The name of the state machine. It is in every data folder and every backup of the store, so it must never change. */
export const STORE_NAME = "quorate/kv";

/** The highest format version that this build supports. After a release, a new command needs the next one, and names it in `since`. */
export const FORMAT_VERSION = 1;

export const commands = {
  /** Raises the format version of the store. It is invalid unless `version` is the next one. Only the leader sends it. */
  format: command({
    fields: { version: integer(1) },
    result: resultOf<Bare<"ok" | "invalid-command">>(),
    whenDiskIsFull: "accept",
  }),
  ...keyOperations,
  ...transactionCommands,
  ...leaseCommands,
  ...lockCommands,
  ...jobOperations,
  ...jobCommands,
  ...scheduleCommands,
  ...machineCommands,
};

export type CommandType = keyof typeof commands;

/** A command in the log of the store, or one of some types. */
export type KvCommand<Type extends CommandType = CommandType> = CommandIn<typeof commands, Type>;

/** The result of a valid command of this type. */
export type ResultOf<Type extends CommandType> = ResultIn<typeof commands, Type>;

/** The result of any command. */
export type KvResult = ResultOf<CommandType> | OperationResult;

/** The kinds of encoded commands. */
const USUAL = 0;
const CAN_WAIT = 1;
const TEXT_PUT = 2;
const BYTES_PUT = 3;
const CALL = 4;
const STAMP = 16;

const STAMP_BYTES = 9;

/** An origin beyond this counts as unknown, so that all sums are safe integers. */
const MAX_ORIGIN = 2 ** 50;

const commandRule = commandIn(commands);

/** Encodes a command. Throws `RAFT_INVALID_COMMAND` if it is invalid. */
export function encodeCommand(given: KvCommand): Uint8Array {
  const [problem] = commandRule("the command", given);
  if (problem !== undefined) throw rejection("RAFT_INVALID_COMMAND", `invalid command: ${problem}`);
  if (given.type === "put" && isTextOrBytes(given.value) && !hasOptions(given))
    return encodePut(given.key, given.value);
  const packed = encode(pack(commandRule, given));
  const writer = new ByteWriter(1 + packed.length);
  writer.byte(kindOf(given));
  writer.bytesOf(packed);
  return writer.bytes;
}

/**
 * Decodes a command. Returns `undefined` if the bytes are not a valid command of this format version. Byte values in the
 * command can be views of `payload`.
 */
export function decodeCommand(payload: Uint8Array, version: number): KvCommand | undefined {
  const bytes = payload[0] === STAMP ? payload.subarray(STAMP_BYTES) : payload;
  const [kind] = bytes;
  try {
    if (kind === TEXT_PUT || kind === BYTES_PUT) return decodePut(new ByteReader(bytes));
    if (kind !== USUAL && kind !== CAN_WAIT && kind !== CALL) return undefined;
    const found = unpack(commandRule, decode(bytes.subarray(1))) as KvCommand;
    const isValid =
      commandRule("the command", found).length === 0 && isCall(bytes) === (found.type === "call");
    return isValid && versionIn(commands, found) <= version ? found : undefined;
  } catch {
    return undefined;
  }
}

/** Puts a stamp in front of an encoded command. */
export function stamped(payload: Uint8Array, origin: number | undefined): Uint8Array {
  const writer = new ByteWriter(STAMP_BYTES + payload.length);
  writer.byte(STAMP);
  writer.double(origin ?? Infinity);
  writer.bytesOf(payload);
  return writer.bytes;
}

/** Returns the stamp of an encoded command, if it has one. */
export function stampOf(payload: Uint8Array): { readonly origin: number | undefined } | undefined {
  if (payload[0] !== STAMP || payload.length < STAMP_BYTES) return undefined;
  const origin = new ByteReader(payload.subarray(1)).double();
  return {
    origin: Number.isInteger(origin) && Math.abs(origin) <= MAX_ORIGIN ? origin : undefined,
  };
}

/** Returns whether a member can delay an encoded command; see `Declaration.canWait`. */
export function canWait(bytes: Uint8Array): boolean {
  return bytes[0] === CAN_WAIT;
}

/** Returns whether an encoded command is the call of a machine. */
export function isCall(bytes: Uint8Array | undefined): bytes is Uint8Array {
  return bytes?.[0] === CALL;
}

/** Says whether a command goes on while a disk is full. */
export function adviceFor(given: KvCommand): FullDiskAdvice {
  return adviceIn(commands, given);
}

/** Returns the operations within a command. */
function operationsIn(given: KvCommand): readonly TransactionOperation[] {
  if (given.type === "transaction") return [...given.then, ...given.else];
  if (given.type === "effects") return given.operations;
  return given.type === "finish" ? writesOf(given.ends) : NO_OPERATIONS;
}

const NO_OPERATIONS: readonly TransactionOperation[] = [];

/** Returns the first format version that has a command and all operations within it. */
export function versionIn(table: Declarations, given: KvCommand): number {
  let { since = 1 } = declarationOf(table, given);
  for (const operation of operationsIn(given)) since = Math.max(since, versionIn(table, operation));
  return since;
}

function kindOf(given: KvCommand): number {
  if (given.type === "call") return CALL;
  return declarationOf(commands, given).canWait === true ? CAN_WAIT : USUAL;
}

function hasOptions({ previous, ttlMs, lease }: KvCommand<"put">): boolean {
  return previous === true || ttlMs !== undefined || lease !== undefined;
}

function encodePut(key: string, value: string | Uint8Array): Uint8Array {
  const keyLength = Buffer.byteLength(key);
  const valueLength = Buffer.byteLength(value);
  const writer = new ByteWriter(1 + 2 + keyLength + 4 + valueLength);
  writer.byte(typeof value === "string" ? TEXT_PUT : BYTES_PUT);
  writer.uint16(keyLength);
  writer.text(key, keyLength);
  writer.uint32(valueLength);
  if (typeof value === "string") writer.text(value, valueLength);
  else writer.bytesOf(value);
  return writer.bytes;
}

function decodePut(reader: ByteReader): KvCommand | undefined {
  const isText = reader.byte() === TEXT_PUT;
  const key = keyFrom(reader.text(reader.uint16()));
  const length = reader.uint32();
  const value = valueFrom(isText ? reader.text(length) : reader.bytes(length));
  return reader.isAtEnd ? { type: "put", key, value } : undefined;
}
