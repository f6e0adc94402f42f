import { db } from "../db.server";
import { seats } from "../shop";
import type { Route } from "./+types/seat";

export const action = async ({ params }: Route.ActionArgs) =>
  new Response(await db.use(seats).reserve(params.seat, params.user));
