import { db } from "../../../../lib/db";
import { seats } from "../../../../lib/shop";

export async function POST(_: Request, { params }: RouteContext<"/seats/[seat]/[user]">) {
  const { seat, user } = await params;
  return new Response(await db.use(seats).reserve(seat, user));
}
