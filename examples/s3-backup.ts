// Uploads backups to S3, and keeps the last ones. It needs @aws-sdk/client-s3 and @aws-sdk/lib-storage.
// docs/guides/backups.md explains it. A JavaScript project can import this file as it is.
//
//   const s3 = s3Client({ region: "eu-central-1" });
//   void db.cron("backup", "0 3 * * *", () => backUp(db, s3, "shop-backups"));
//
// The bucket must exist. For a server other than AWS, also pass { endpoint, forcePathStyle: true } to s3Client.
//
// To restore a backup, start empty instances, and pipe it from any client of S3. The names sort by time:
//
//   rclone lsf s3:shop-backups
//   rclone cat s3:shop-backups/NAME | npx quorate bootstrap shop.internal:7000 --jobs run --backup -

import { createHash } from "node:crypto";
import type { Hash } from "node:crypto";
import { Readable } from "node:stream";
import { DeleteObjectCommand, GetObjectCommand, paginateListObjectsV2, S3Client } from "@aws-sdk/client-s3";
import type { S3ClientConfig } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import type { Client } from "quorate";

const NAME = /^quorate-\d{8}T\d{9}Z-(.+)\.backup$/;

/** With its default checksums, the SDK cannot read its own uploads from some servers. A backup has its own checksums. */
export function s3Client(options: S3ClientConfig): S3Client {
  return new S3Client({
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    ...options,
  });
}

/**
 * Uploads a backup, deletes all but the last `keep` of this cluster, and returns its name. The backups of other clusters stay, so a cluster
 * that was bootstrapped empty by mistake cannot delete those of the lost one. A restore creates another cluster, too.
 */
export async function backUp(db: Client, client: S3Client, Bucket: string, keep = 7): Promise<string> {
  const { clusterUid } = await db.waitForLeader();
  // Each backup gets a new name, because some servers lose the old object if an upload is interrupted.
  const Key = `quorate-${new Date().toISOString().replaceAll(/[-:.]/g, "")}-${clusterUid}.backup`;
  await db.backup(async (stream) => {
    const [sent, stored] = [createHash("sha256"), createHash("sha256")];
    const Body = Readable.from(hashing(stream, sent));
    await new Upload({ client, params: { Bucket, Key, Body } }).done();
    // The backup counts, and older ones are deleted, only if it can be read back.
    const object = await client.send(new GetObjectCommand({ Bucket, Key }));
    for await (const chunk of object.Body as Readable) stored.update(chunk);
    if (sent.digest("hex") === stored.digest("hex")) return;
    await client.send(new DeleteObjectCommand({ Bucket, Key }));
    throw new Error(`${Key} differs from the backup that was uploaded`);
  });

  // Some servers skip keys in a listing that starts after a key, so this lists all of them.
  const older: string[] = [];
  const isOlder = (name: string) => NAME.exec(name)?.[1] === clusterUid && name < Key;
  for await (const { Contents = [] } of paginateListObjectsV2({ client }, { Bucket }))
    older.push(...Contents.map((each) => each.Key ?? "").filter(isOlder));
  for (const name of older.toSorted().toReversed().slice(keep - 1))
    await client.send(new DeleteObjectCommand({ Bucket, Key: name }));
  return Key;
}

async function* hashing(chunks: AsyncIterable<Uint8Array>, hash: Hash) {
  for await (const chunk of chunks) {
    hash.update(chunk);
    yield chunk;
  }
}
