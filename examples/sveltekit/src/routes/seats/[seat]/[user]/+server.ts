import { db } from "../../../../lib/server/db";
import { seats } from "../../../../lib/server/shop";
import type { RequestHandler } from "./$types";

export const POST: RequestHandler = async ({ params }) =>
  new Response(await db.use(seats).reserve(params.seat, params.user));
