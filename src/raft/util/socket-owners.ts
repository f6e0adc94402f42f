/**
 * Keeps other users of the host away from a loopback port that has no credentials. Linux knows the owner of each socket, so the caller
 * needs to send nothing, and can be any program.
 *
 * `/proc/net/tcp` alone would be simpler. But each read lists all sockets of the host, which takes many milliseconds on a busy one. So it is
 * only used where sock_diag(7), which looks up one socket, is missing or forbidden.
 */

import { readFileSync } from "node:fs";
import { isIPv4, type AddressInfo, type Socket } from "node:net";
import { endianness } from "node:os";
import { libcFunction } from "./platform.ts";

type End = Pick<AddressInfo, "address" | "port">;

/** Returns the user who has the socket at `own` open, which is connected to `other`. Without `other`, it is a listening socket. */
type OwnerOf = (own: End, other?: End) => number | undefined;

/** Returns why the caller at an accepted socket must be refused, or `undefined`. */
export type UserCheck = (socket: Socket) => string | undefined;

/**
 * Returns the check for a server that listens at `listening`. It admits the user of this process and root. Returns `undefined` if the system
 * does not tell the owners of sockets, which shows when it does not know the server's own.
 */
export function ownUserCheck(
  listening: End,
  ways: readonly OwnerOf[] = [askKernel, searchTables],
): UserCheck | undefined {
  if (process.platform !== "linux") return undefined;
  const ownerOf = ways.find((way) => orUnknown(() => way(listening)) !== undefined);
  if (ownerOf === undefined) return undefined;
  return ({ remoteAddress = "", remotePort = 0, localAddress = "", localPort = 0 }) => {
    const caller = { address: remoteAddress, port: remotePort };
    const find = () => ownerOf(caller, { address: localAddress, port: localPort });
    // A read of the tables can skip a row if other sockets close meanwhile.
    const user = orUnknown(() => find() ?? find());
    if (user === 0 || (user !== undefined && user === process.geteuid?.())) return undefined;
    return user === undefined
      ? "the caller has already closed its socket, or its user is unknown"
      : `the caller runs as another user of this host (uid ${user})`;
  };
}

/** The warning of a server on Linux for which `ownUserCheck` has no check. */
export const OWNERS_UNKNOWN =
  "this system does not tell who owns a socket, so every user of this host can connect";

const IS_LITTLE_ENDIAN = endianness() === "LE";
const [AF_INET, AF_INET6, AF_NETLINK, IPPROTO_TCP, TCP_LISTEN] = [2, 10, 16, 6, 10];
const [SOCK_DGRAM, SOCK_CLOEXEC, MSG_DONTWAIT] = [2, 0x8_0000, 0x40];
const [NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST] = [4, 20, 1];

/** Sends an `nlmsghdr` with an `inet_diag_req_v2`, and reads an `inet_diag_msg`. The kernel has answered when `send` returns. */
export const askKernel: OwnerOf = (own, other) => {
  const request = Buffer.alloc(72);
  const header = new DataView(request.buffer, request.byteOffset);
  header.setUint32(0, request.length, IS_LITTLE_ENDIAN);
  header.setUint16(4, SOCK_DIAG_BY_FAMILY, IS_LITTLE_ENDIAN);
  header.setUint16(6, NLM_F_REQUEST, IS_LITTLE_ENDIAN);
  request.set([isIPv4(own.address) ? AF_INET : AF_INET6, IPPROTO_TCP], 16);
  // All states, and no cookie.
  request.fill(0xff, 20, 24).fill(0xff, 64, 72);
  request.writeUInt16BE(own.port, 24);
  request.writeUInt16BE(other?.port ?? 0, 26);
  request.set(bytesOf(own.address), 28);
  if (other !== undefined) request.set(bytesOf(other.address), 44);
  const answer = new DataView(exchange(request).buffer);
  if (answer.getUint16(4, IS_LITTLE_ENDIAN) !== SOCK_DIAG_BY_FAMILY) return undefined;
  // Without such a connection, the kernel answers with a socket that listens at `own`.
  if ((answer.getUint8(17) === TCP_LISTEN) !== (other === undefined)) return undefined;
  return ifOpen(answer.getUint32(80, IS_LITTLE_ENDIAN), answer.getUint32(84, IS_LITTLE_ENDIAN));
};

function exchange(request: Uint8Array): Uint8Array {
  const open = libcFunction("int socket(int, int, int)");
  const fd = open(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
  const answer = new Uint8Array(512);
  if (Number(fd) < 0) return answer;
  try {
    libcFunction("long send(int, const void *, size_t, int)")(fd, request, request.length, 0);
    libcFunction("long recv(int, void *, size_t, int)")(fd, answer, answer.length, MSG_DONTWAIT);
    return answer;
  } finally {
    libcFunction("int close(int)")(fd);
  }
}

/** Searches the tables of proc_net(5). A socket for IPv6, as Java has them, can also be connected to an IPv4 address. */
export const searchTables: OwnerOf = (own, other) => {
  for (const table of isIPv4(own.address) ? ["tcp", "tcp6"] : ["tcp6"]) {
    const textOf = ({ address, port }: End): string => {
      const bytes = bytesOf(table === "tcp6" && isIPv4(address) ? `::ffff:${address}` : address);
      const hex = (IS_LITTLE_ENDIAN ? bytes.swap32() : bytes).toString("hex");
      return `${hex}:${port.toString(16).padStart(4, "0")}`.toUpperCase();
    };
    const rest = other === undefined ? "0+:0000 0A" : `${textOf(other)} \\w+`;
    const row = new RegExp(`: ${textOf(own)} ${rest}(?: +\\S+){3} +(\\d+) +\\S+ +(\\d+)`);
    const [, user, inode] = row.exec(readFileSync(`/proc/net/${table}`, "latin1")) ?? [];
    if (user !== undefined) return ifOpen(Number(user), Number(inode));
  }
  return undefined;
};

/** A socket that its process has closed has no inode. It can show root as its owner, while its data is still waiting to be read. */
function ifOpen(user: number, inode: number): number | undefined {
  return inode === 0 ? undefined : user;
}

/** Returns the 4 or 16 bytes of an IP address. */
function bytesOf(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split(".").map(Number));
  // A URL has only hexadecimal groups.
  const halves = new URL(`http://[${address}]`).hostname.slice(1, -1).split("::");
  const [head = "", tail = ""] = halves.map((half) =>
    half.replaceAll(/(\w+):?/g, (_, group: string) => group.padStart(4, "0")),
  );
  return Buffer.from(head.padEnd(32 - tail.length, "0") + tail, "hex");
}

function orUnknown(find: () => number | undefined): number | undefined {
  try {
    return find();
  } catch {
    // A sandbox can hide the tables or the C library, and a closed socket has no address.
    return undefined;
  }
}
