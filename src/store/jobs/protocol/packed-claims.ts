/**
 * The short form in which a worker gets many jobs. Most claims differ from the one before them only in four fields. The names and the
 * values of the other fields would cost the leader and the worker about 6 % of their time each.
 */

import type { ClaimedJob, SimilarClaim, WorkerNews } from "./jobs.ts";

/** Returns news whose jobs are in `packed`, if there are several. */
export function packNews<News extends WorkerNews>(news: News): News {
  const { jobs = [] } = news;
  if (jobs.length < 2) return news;
  const packed = jobs.map((job, at): ClaimedJob | SimilarClaim =>
    at > 0 && isSimilar(job, jobs[at - 1] as ClaimedJob)
      ? [job.claim, job.id, job.data, job.identity]
      : job,
  );
  return { ...news, jobs: [], packed };
}

/** Reverses `packNews`. */
export function unpackNews<News extends WorkerNews>(news: News): News {
  if (news.packed === undefined) return news;
  const jobs: ClaimedJob[] = [];
  // V8 is slow to copy a copy, so all are made from the last complete claim.
  let complete: ClaimedJob | undefined;
  for (const each of news.packed) {
    if ("claim" in each) jobs.push((complete = each));
    else {
      const [claim, id, data, identity] = each;
      jobs.push({ ...(complete as ClaimedJob), claim, id, data, identity });
    }
  }
  return { ...news, jobs, packed: undefined };
}

function isSimilar(job: ClaimedJob, other: ClaimedJob): boolean {
  let name: keyof ClaimedJob;
  for (name in job) {
    if (name === "claim" || name === "id" || name === "data" || name === "identity") continue;
    if (job[name] !== other[name]) return false;
  }
  return Object.keys(job).length === Object.keys(other).length;
}
